"""What bucketsctl, mc and rclone need to reach running servers. The commands see no settings or credentials of the user."""

import os
import pathlib
import resource

from .servers import Running


def environment(home: pathlib.Path, server: Running, **aliases: Running) -> dict[str, str]:
    """bucketsctl talks to `server`. mc and rclone know the servers in `aliases` by these names."""
    variables = {"PATH": os.environ["PATH"], "HOME": str(home), "MC_UPDATE": "off", "AWS_EC2_METADATA_DISABLED": "true"}
    variables |= {"BUCKETS_ROOT_ACCESS_KEY": server.access_key, "BUCKETS_ROOT_SECRET_KEY": server.secret_key}
    variables["BUCKETS_ENDPOINT"] = server.url
    for alias, named in aliases.items():
        variables[f"MC_HOST_{alias}"] = named.url.replace("://", f"://{named.access_key}:{named.secret_key}@")
        remote = {"TYPE": "s3", "PROVIDER": "Other", "ENDPOINT": named.url}
        remote |= {"ACCESS_KEY_ID": named.access_key, "SECRET_ACCESS_KEY": named.secret_key}
        variables |= {f"RCLONE_CONFIG_{alias.upper()}_{name}": value for name, value in remote.items()}
    return variables


def source_arguments(home: pathlib.Path, source: Running) -> list[str]:
    """Writes the keys of `source` to a file, and returns the arguments that name the source to `bucketsctl migrate` and `compare`."""
    keys = home / "source.toml"
    keys.touch(0o600)
    keys.write_text(f'access_key = "{source.access_key}"\nsecret_key = "{source.secret_key}"\n')
    return [source.url, "--source-credentials", str(keys)]


def cpu_seconds() -> float:
    """The CPU time of all child processes that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
