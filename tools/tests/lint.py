"""Lints the scripts: ruff for Python, mypy for Python that is no test, shellcheck for shell. Files in `older_scripts.txt` are exempt.

Findings are always shown. They fail only with the version of the linter that CI uses.
"""

import pathlib
import re
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
REPOSITORY = HERE.parents[1]


def checked_files() -> list[str]:
    """All files that are not ignored, also those that are not committed yet."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.check_output(command, cwd=REPOSITORY, text=True).split("\0")
    exempt = set((HERE / "older_scripts.txt").read_text().splitlines())
    return [name for name in names if name not in exempt and (REPOSITORY / name).is_file()]


def is_source(name: str) -> bool:
    """Of the end-to-end suite, only what can be run by itself."""
    return not name.startswith("tools/tests/e2e/") or '__name__ == "__main__"' in (REPOSITORY / name).read_text()


def is_shell(name: str) -> bool:
    with (REPOSITORY / name).open("rb") as file:
        return name.endswith(".sh") or re.match(rb"#!.*\b(ba)?sh\b", file.readline(100)) is not None


def version_of_ci(linter: str) -> str:
    pins = (HERE / "lint_versions.txt").read_text() + (HERE / "e2e/requirements.txt").read_text()
    (version,) = re.findall(rf"^{linter}==(.+)", pins, re.MULTILINE)
    return str(version)


def passes(linter: list[str], options: list[str], files: list[str]) -> bool:
    """`linter` is a command that ends with the linter's name."""
    if not files or subprocess.run([*linter, *options, *files], cwd=REPOSITORY, check=False).returncode == 0:
        return True
    named = version_of_ci(linter[-1])
    used = re.findall(r"\d+\.[\d.]+", subprocess.check_output([*linter, "--version"], text=True))[0]
    if f"{used}.".startswith(f"{named}."):
        return False
    print(f"This is no failure, because CI lints with {linter[-1]} {named}, and this is {used}.")
    return True


def main() -> int:
    files = checked_files()
    python = [name for name in files if name.endswith(".py")]
    # Modules of older scripts have no annotations, so their functions may be called.
    mypy = ["--strict", "--allow-untyped-calls", "--follow-imports=silent", "--ignore-missing-imports", "--cache-dir=/dev/null"]
    # As in ruff.toml. Otherwise the findings would depend on the Python that runs mypy.
    mypy.append("--python-version=3.15")
    results = [
        passes([sys.executable, "-m", "ruff"], ["check", "--no-cache"], python),
        passes([sys.executable, "-m", "mypy"], mypy, [name for name in python if is_source(name)]),
        passes(["shellcheck"], ["--external-sources"], [name for name in files if is_shell(name)]),
    ]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
