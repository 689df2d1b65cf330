"""The tables of `./test.sh changed` and `./test.sh long` name what exists, and leave nothing out in silence."""

import runpy
import subprocess
import tomllib

import pytest

from bucketsd import REPOSITORY

TESTS = REPOSITORY / "tools/tests"
CHANGED = runpy.run_path(str(TESTS / "changed.py"))
FILES = subprocess.check_output(["git", "ls-files"], cwd=REPOSITORY, text=True).splitlines()
select = CHANGED["select"]


def test_the_rows_name_what_exists():
    folders = {}
    for manifest in (REPOSITORY / file for file in FILES if file.endswith("/Cargo.toml")):
        folders[tomllib.loads(manifest.read_text())["package"]["name"]] = str(manifest.parent.relative_to(REPOSITORY))
    for row in CHANGED["TABLE"]["row"]:
        assert row.keys() <= {"paths", "rust", "e2e", "lints"}
        for pattern in row["paths"]:
            assert any(CHANGED["matches"](file, pattern) for file in FILES), pattern
        for pattern in row.get("e2e", []):
            assert CHANGED["e2e_files"](pattern), pattern
        for package, *names in map(str.split, row.get("rust", [])):
            sources = [file for file in FILES if file.startswith(folders[package] + "/") and file.endswith(".rs")]
            modules = " ".join(sources).replace("/", "::").replace(".rs", "::")
            for name in names:
                assert name in modules or any(f"fn {name}" in (REPOSITORY / file).read_text() for file in sources), (package, name)


@pytest.mark.parametrize("path", ["Cargo.lock", "test.sh", "engine/src/new_folder/mod.rs", "engine/src/partitions/mod.rs"])
def test_an_unknown_path_runs_everything(path):
    assert subprocess.check_output([TESTS / "changed.py"], input=f"README.md\0{path}\0", text=True) == "stage=all\n"


def test_each_path_adds_the_tests_of_its_first_row():
    selection = select(["engine/src/partition/split/mod.rs", "tools/fuzz/src/main.rs"])
    assert selection.rust == {"buckets-engine": ["partition::", "splits::"], "buckets-fuzz": [""]}
    assert selection.e2e == {"test_layers.py", "test_splits.py"}


def test_a_module_of_the_suite_runs_the_files_that_import_it():
    selection = select(["tools/tests/e2e/brokers.py"])
    assert "test_events.py" in selection.e2e and "test_tags.py" not in selection.e2e and selection.lints == {"scripts"}
    assert select(["tools/tests/e2e/wire.py"]).e2e == CHANGED["e2e_files"]("*")


def test_the_long_groups_list_existing_files_once():
    lines = (TESTS / "long_groups.txt").read_text().splitlines()
    names = [name for line in lines if not line.startswith("#") for name in line.split()[2:]]
    assert len(names) == len(set(names)) > 0
    assert [name for name in names if not CHANGED["e2e_files"](name)] == []
