#!/usr/bin/env python3
"""Chooses the checks of `./test.sh changed` by the table in changed.toml.

Reads paths that end with NUL, and prints variables for the shell.
"""

import dataclasses
import fnmatch
import json
import pathlib
import re
import shlex
import sys
import tomllib

HERE = pathlib.Path(__file__).resolve().parent
E2E = "tools/tests/e2e/"
TABLE = tomllib.loads((HERE / "changed.toml").read_text())


@dataclasses.dataclass
class Selection:
    # By package: parts of the names of tests. The empty one is in every name.
    rust: dict[str, list[str]] = dataclasses.field(default_factory=dict)
    e2e: set[str] = dataclasses.field(default_factory=set)
    lints: set[str] = dataclasses.field(default_factory=set)
    unknown: list[str] = dataclasses.field(default_factory=list)


def e2e_files(pattern: str) -> set[str]:
    return {file.name for file in (HERE / "e2e").glob(f"test_{pattern}.py")}


def importers(module: str) -> set[str]:
    """The test files that are this module, or import it directly or through others."""
    imports = {file.stem: set(re.findall(r"^\s*(?:from|import) (\w+)", file.read_text(), re.M)) for file in (HERE / "e2e").glob("*.py")}
    found = {module}
    while more := {name for name, imported in imports.items() if imported & found} - found:
        found |= more
    return {name for name in e2e_files("*") if found & {"conftest", name.removesuffix(".py")}}


def matches(path: str, pattern: str) -> bool:
    """A folder also stands for the Rust module of its name."""
    return any(fnmatch.fnmatchcase(path, pattern + end) for end in ("", "/*", ".rs"))


def select(paths: list[str]) -> Selection:
    selection = Selection(e2e={name for pattern in TABLE["always"] for name in e2e_files(pattern)})
    for path in paths:
        if not path.endswith((".rs", ".md", ".ts", ".tsx")):
            selection.lints.add("scripts")
        if path.startswith(E2E) and path.endswith(".py"):
            selection.e2e |= importers(pathlib.Path(path).stem)
            continue
        row = next((row for row in TABLE["row"] if any(matches(path, pattern) for pattern in row["paths"])), None)
        if row is None:
            selection.unknown.append(path)
            continue
        for package, *names in map(str.split, row.get("rust", [])):
            selection.rust.setdefault(package, []).extend(names or [""])
        selection.e2e |= {name for pattern in row.get("e2e", []) for name in e2e_files(pattern)}
        selection.lints.update(row.get("lints", []))
    return selection


def print_variables(paths: list[str]) -> None:
    selection = select(paths)
    if selection.unknown:
        print(f"tools/tests/changed.toml does not list {selection.unknown[0]}, so everything runs", file=sys.stderr)
        print("stage=all")
        return
    print(f"changed files: {len(paths)}; tests: {', '.join([*selection.rust, *sorted(selection.e2e)])}", file=sys.stderr)
    print("lints=" + shlex.quote(" ".join(selection.lints)))
    print("e2e_files=" + shlex.quote(" ".join(E2E + name for name in sorted(selection.e2e))))
    print("BUCKETS_RUST_TESTS=" + shlex.quote(json.dumps(selection.rust)))


if __name__ == "__main__":
    print_variables(sys.stdin.read().split("\0")[:-1])
