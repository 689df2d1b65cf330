"""Summarizes test results: the ten slowest tests, the failed ones, and `N passed, N failed` as the last line.

    results.py FOLDER: reads cargo-test.log and the *.xml of pytest, if they exist; `failed` (other failures, one per line), `passed` (a number),
    and `phases` and `groups` (tables to print). Each group of long tests has a folder below it.
"""

import pathlib
import re
import sys
import xml.etree.ElementTree as tree


def of_cargo(text):
    """Returns the seconds of each suite, the number of passed tests, and the failed ones with the start of their panic message."""
    seconds, passed, failures, suite, rerun, last_words = [], 0, [], "", "", "it said nothing"
    panics = dict(re.findall(r"^thread '(.+?)' (?:\(\d+\) )?panicked at (.+\n.{0,200})", text, re.MULTILINE))
    for line in text.splitlines():
        if match := re.match(r"\s+(?:Running|Doc-tests) (.*?)(?: \(.*\))?$", line):
            suite = match[1]
        elif match := re.match(r"test result: .* (\d+) passed; (\d+) failed;.* finished in ([\d.]+)s", line):
            passed += int(match[1])
            seconds.append((float(match[3]), f"cargo test: {suite}, {match[1]} tests"))
        elif match := re.match(r"test (.*) \.\.\. FAILED$", line):
            panic = " ".join(panics.get(match[1], "no panic was printed").split())
            failures.append(f"cargo test {match[1]} ({suite}): {panic}")
        elif match := re.match(r"error: test failed, to rerun pass `(.*)`", line):
            rerun = match[1]
        elif match := re.match(r"\s+process didn't exit successfully: .* \((.*)\)$", line):
            failures.append(f"cargo test {rerun}: {match[1]}; {last_words}")
        elif line.endswith(": the process ends"):
            last_words = line
    return seconds, passed, failures


def of_pytest(root):
    """Returns the seconds of each test, the number of passed ones, and the names of the failed ones."""
    seconds, passed, failures = [], 0, []
    for case in root.iter("testcase"):
        name = f"{case.get('classname', '').rpartition('.')[2]}.py::{case.get('name')}"
        seconds.append((float(case.get("time", 0)), name))
        if case.find("failure") is not None or case.find("error") is not None:
            failures.append(name)
        elif case.find("skipped") is None:
            passed += 1
    return seconds, passed, failures


def main(folder):
    seconds, passed, failures = [], int((folder / "passed").read_text()), []
    for failed in folder.rglob("failed"):
        failures += failed.read_text().splitlines()
    for log in folder.rglob("cargo-test.log"):
        found = of_cargo(log.read_text(errors="replace"))
        seconds, passed, failures = seconds + found[0], passed + found[1], failures + found[2]
    for log in folder.rglob("*.xml"):
        found = of_pytest(tree.parse(log).getroot())
        seconds, passed, failures = seconds + found[0], passed + found[1], failures + found[2]
    print("\nthe slowest:")
    for took, name in sorted(seconds, reverse=True)[:10]:
        print(f"{took:7.1f} s  {name}")
    if (phases := folder / "phases").exists():
        print("\n   began     took\n" + phases.read_text())
    for failure in failures:
        print(f"FAILED: {failure}")
    if (groups := folder / "groups").exists():
        print("\n" + groups.read_text())
    skipped = sum(len(tree.parse(log).findall(".//skipped")) for log in folder.rglob("*.xml"))
    print(f"{passed} passed, {len(failures)} failed" + (f", {skipped} skipped" if skipped else ""))
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main(pathlib.Path(sys.argv[1])))
