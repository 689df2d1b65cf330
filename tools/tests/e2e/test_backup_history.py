"""Which generation of a backup is the last one, and which ones a run removes."""

import contextlib
import json
import time

from bucketsd import wrong_clock
from generations import Backup, new_server, running

DAY = 86400


@contextlib.contextmanager
def on_day(node, backup, day):
    """Runs the server and the commands of the backup so many days from now."""
    backup.variables = wrong_clock(day * DAY)
    node.seconds_ahead = day * DAY
    node.start()
    yield
    node.terminate()
    backup.variables, node.seconds_ahead = {}, 0


def ids(backup):
    return [generation["id"] for generation in backup.generations()]


def test_a_clock_that_jumps_hides_and_removes_no_generation(tmp_path):
    backup, made = Backup(tmp_path), []
    with new_server() as node, running(new_server()) as (new,):
        for day in (-2, -1, 400, -400):
            with on_day(node, backup, day):
                done = backup.run(node, "--json", "--init", "--keep", "30d")
            made.append(json.loads(done.stdout)["generation"]["id"])
            assert ("clock is behind" in done.stderr) == (day == -400)
        assert ids(backup) == made
        assert made[-1][:8] in backup.restore(new).stdout
        node.start()
        assert backup.make(node, "--keep", "30d")["removedGenerations"] == 0
