"""What the documentation and the messages refer to exists: pages, headings, commands and their flags. mdBook makes a site of the pages."""

import functools
import posixpath
import re
import runpy
import shlex
import subprocess
import tomllib

import pytest
import yaml

from advised_commands import all_advice, help_of, subcommands_of, unknown_flags
from bucketsd import BINARIES, REPOSITORY
from programs import program

FILES = subprocess.run(["git", "ls-files"], cwd=REPOSITORY, capture_output=True, text=True, check=True).stdout.splitlines()
PAGES = [file for file in FILES if file.endswith(".md")]
MANUAL = [page for page in PAGES if page.startswith("docs/")]
FOR_CONTRIBUTORS = ("docs/design/", "docs/developing.md", "docs/formats")
# These pages for contributors may speak of format levels, earlier releases and test files.
WITH_HISTORY = ("docs/developing.md", "docs/formats")
VERSION = tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["workspace"]["package"]["version"]
GENERATED = re.compile(r"<!-- Written by tools/reference.py.*?(<!-- End of|\Z)", re.DOTALL)
BLOCK = re.compile(r"^( *)(```|~~~).*?^\1\2$", re.MULTILINE | re.DOTALL)


@functools.cache
def text_of(page):
    return (REPOSITORY / page).read_text()


@functools.cache
def anchors(page):
    """The anchors that GitHub and mdBook give to the headings of a page."""
    found = set()
    for heading in re.findall(r"^#+ (.+?)\s*$", BLOCK.sub("", text_of(page)), re.MULTILINE):
        heading = re.sub(r"\[(.*?)\]\(.*?\)", r"\1", heading)
        anchor = re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")
        same = sum(known == anchor or re.fullmatch(re.escape(anchor) + r"-\d+", known) is not None for known in found)
        found.add(f"{anchor}-{same}" if same else anchor)
    return found


@pytest.mark.parametrize("page", PAGES)
def test_links_lead_somewhere(page):
    prose = re.sub(r"`[^`\n]*`", "", BLOCK.sub("", text_of(page)))
    for target in re.findall(r"\]\(([^)\s]+)\)", prose):
        if re.match(r"[a-z]+:", target):
            continue
        path, _, anchor = target.partition("#")
        linked = (REPOSITORY / page).parent.joinpath(path).resolve() if path else REPOSITORY / page
        assert linked.exists(), f"{page} links to {target}"
        if anchor:
            assert anchor in anchors(str(linked.relative_to(REPOSITORY))), f"{page} links to {target}, which is no heading there"


def test_headings_that_messages_name_exist():
    """Messages and examples of configurations cannot have links."""
    for file in FILES:
        if file.startswith(("deploy/", "docs/", "s3-frontend/", "tools/")) and file.endswith((".md", ".rs", ".toml", ".yml")):
            text = re.sub(r"\\\n *", "", text_of(file))
            for heading, page in re.findall(r'"([^"\\]+)\\?" in ((?:docs/[\w/]*?)?[\w-]+\.md)', text):
                path = page if page in PAGES and page != "README.md" else f"docs/reference/{page}"
                assert heading.lower().replace(" ", "-") in anchors(path), f"{file} names {heading!r} in {page}"


def found_in_sources(pattern):
    """The matches in all tracked text files, each as FILE:MATCH."""
    done = subprocess.run(["git", "grep", "-IoP", pattern], cwd=REPOSITORY, capture_output=True, text=True)
    assert done.returncode in (0, 1), done.stderr
    return done.stdout.splitlines()


def test_pages_that_sources_name_exist():
    named = found_in_sources(r"(?<![\w/])docs/[a-z0-9/-]+\.md")
    assert named and [found for found in named if found.partition(":")[2] not in PAGES] == []


def test_no_file_names_an_address_that_is_not_ours():
    assert found_in_sources(r"(github\.com|ghcr\.io|docker\.io|quay\.io)/buckets\b|buckets@users\.noreply") == []


def first_matches(pattern, exempt):
    """The first match in the prose of each page of both books, except in the pages whose paths begin with one of `exempt`."""
    found = {}
    for page in MANUAL:
        # Help texts and the output of commands are quoted as they are.
        prose = re.sub(r"<!--.*?-->", "", BLOCK.sub("", GENERATED.sub("", text_of(page))))
        if not page.startswith(exempt) and (match := re.search(pattern, prose, re.IGNORECASE)):
            found[page] = match[0]
    return found


@pytest.mark.parametrize(
    ("pattern", "exempt"),
    [
        (r"\bformat levels?\b|\b(at|from|before|below|needs?) level \d", ["docs/reference/upgrading.md"]),
        # Without "of Buckets", a version is usually that of an object.
        (r"\b(earlier|older|former) (releases?|builds?|versions? of Buckets)\b|\bfirst release\b|\bcommit `?[0-9a-f]{8}\b", []),
        # These two pages name the test of each promise.
        (r"\btest_\w+\.py|\btests/[\w/]+\.rs|\btests\.rs", ["docs/reference/guarantees.md", "docs/reference/security.md"]),
    ],
    ids=["format levels", "earlier releases", "test files"],
)
def test_the_manual_describes_only_the_product_of_today(pattern, exempt):
    assert first_matches(pattern, (*WITH_HISTORY, *exempt)) == {}


def test_the_book_for_users_names_no_other_release():
    # The numbers come from the changelog, because the manual also names versions of other programs, such as restic 0.14.0.
    others = set(re.findall(r"^## (\d+\.\d+\.\d+)", text_of("CHANGELOG.md"), re.MULTILINE)) - {VERSION}
    assert others
    assert first_matches(rf"(?<![\d.])({'|'.join(map(re.escape, others))})(?!\.?\d)", FOR_CONTRIBUTORS) == {}


def test_each_earlier_level_has_its_steps_for_an_upgrade():
    *earlier, _newest = re.findall(r"^\| (\d+) \| `[0-9a-f]{8}` \|", text_of("docs/formats.md"), re.MULTILINE)
    rows = re.findall(rf"^\| ([\d, ]+) \| .* \| .*\[{re.escape(VERSION)}\]\(#", text_of("CHANGELOG.md"), re.MULTILINE)
    assert earlier and set(earlier) <= set(", ".join(rows).split(", "))


def test_the_reference_of_commands_and_settings_is_up_to_date():
    pages = runpy.run_path(str(REPOSITORY / "tools/reference.py"))["pages"](BINARIES)
    assert len(pages) == 2
    for page, text in pages.items():
        assert page.read_text() == text, f"{page.name} is out of date: run tools/reference.py {BINARIES}"


def test_each_page_is_in_one_book():
    def listed(folder):
        paths = ["SUMMARY.md", *re.findall(r"\]\((.+)\)", text_of(f"{folder}/SUMMARY.md"))]
        return {posixpath.normpath(f"{folder}/{path}") for path in paths}

    assert listed("docs") == {page for page in MANUAL if not page.startswith(FOR_CONTRIBUTORS)}
    assert listed("docs/design") == {"ARCHITECTURE.md", *(page for page in MANUAL if page.startswith(FOR_CONTRIBUTORS))}


@pytest.mark.parametrize("folder", ["docs", "docs/design"])
def test_the_contents_have_the_titles_of_the_pages(folder):
    for title, path in re.findall(r"\[(.+)\]\((.+)\)", text_of(f"{folder}/SUMMARY.md")):
        assert text_of(posixpath.normpath(f"{folder}/{path}")).startswith(f"# {title}\n"), path


@pytest.mark.full
def test_links_of_the_site_lead_somewhere(tmp_path):
    for book in (".", "design"):
        command = [program("mdbook"), "build", REPOSITORY / "docs" / book, "--dest-dir", tmp_path / book]
        done = subprocess.run(command, capture_output=True, text=True)
        assert done.returncode == 0 and not re.search("WARN|ERROR", done.stderr), done.stderr
    pages = {page: page.read_text() for page in tmp_path.rglob("*.html") if page.name not in ("404.html", "print.html", "toc.html")}
    for page, text in pages.items():
        for link in re.findall(r'<a [^>]*href="([^"]+)"', text):
            path, _, anchor = link.partition("#")
            if not re.match("[a-z]+:", link):
                linked = page.parent.joinpath(path).resolve() if path else page
                assert linked.exists() and (not anchor or f'id="{anchor}"' in pages[linked]), f"{page.name} links to {link}"
    assert 'href="reference/runbooks.html"' in pages[tmp_path / "runbooks.html"], "the path in released alerts is redirected"


def test_alerts_link_to_runbooks():
    groups = yaml.safe_load((REPOSITORY / "deploy/prometheus/alerts.yml").read_text())["groups"]
    for rule in [rule for group in groups for rule in group["rules"]]:
        page, _, anchor = rule["annotations"]["runbook_url"].partition("#")
        assert page == "docs/reference/runbooks.md" and anchor in anchors(page), rule["alert"]


def commands(text):
    """Commands in code blocks and between backquotes."""
    code = re.findall(r"`([^`\n]+)`", BLOCK.sub("", text))
    code += [line for block in BLOCK.finditer(text) for line in block[0].splitlines()]
    code += re.findall(r"^ {4,}(.+)$", text, re.MULTILINE)
    for line in code:
        for command in re.findall(r"\bbucketsctl ([^|;&)`]+)", re.sub(r"(^|\s)#.*", "", line)):
            try:
                yield shlex.split(command)
            except ValueError:
                yield command.split()


@pytest.mark.parametrize("page", PAGES)
def test_commands_exist_with_their_flags(page):
    for words in commands(text_of(page)):
        path = ("bucketsctl",)
        while subcommands_of(*path) and words and re.fullmatch(r"[a-z-]+", words[0]) and not words[0].startswith("-"):
            assert words[0] in subcommands_of(*path), f"{page}: {' '.join([*path, *words])}"
            path += (words.pop(0),)
        assert unknown_flags(path, words) == [], f"{page}: {' '.join([*path, *words])}"


def test_commands_that_messages_advise_exist_with_their_flags():
    assert all_advice()
    for file, command, arguments in all_advice():
        advice = f"{file}: {' '.join([*command, *arguments])}"
        if subcommands_of(*command) and arguments and command != ("bucketsd",):
            assert not re.fullmatch(r"[a-z][a-z-]*", arguments[0]) or arguments[0] == "help", f"{advice}: no such subcommand"
        assert unknown_flags(command, arguments) == [], advice


def test_the_guide_and_the_help_say_when_to_use_each_command_called_restore():
    groups = [group for group in subcommands_of("bucketsctl") if "restore" in subcommands_of("bucketsctl", group)]
    table = text_of("docs/guide/protect.md").partition("## Choose the way back")[2].partition("\n## ")[0]
    assert len(groups) == 5
    for command in [("bucketsctl", "restore"), *(("bucketsctl", group, "restore") for group in groups)]:
        assert help_of(*command).startswith("When ") and re.search(f"`{' '.join(command)}[ `]", table), command


def test_each_advised_command_names_the_test_that_follows_it():
    table = tomllib.loads(text_of("tools/tests/e2e/advice.toml"))
    reasons = table.pop("reasons")
    listed = {(file, command) for file, commands in table.items() for command in commands}
    advised = {(advice.file, " ".join(advice.command).removeprefix("bucketsctl ")) for advice in all_advice()}
    assert sorted(advised - listed) == [], "add these to advice.toml"
    assert sorted(listed - advised) == [], "remove these from advice.toml"
    for entry in {entry for commands in table.values() for entry in commands.values()}:
        if entry.startswith("no test: "):
            assert entry.removeprefix("no test: ") in reasons, entry
        else:
            file, _, test = entry.partition("::")
            assert test.startswith("test_") and f"\ndef {test}(" in text_of(f"tools/tests/e2e/{file}"), f"there is no test {entry}"


@pytest.mark.parametrize(("page", "heading"), [("ARCHITECTURE.md", "what must hold"), ("docs/reference/security.md", "attacker")])
def test_each_promise_has_a_test(page, heading):
    tables = re.findall(rf"^\| {heading} \|.*\n\|[-|]+\n((?:\|.*\n)+)", text_of(page), re.MULTILINE)
    assert tables, page
    for row in "".join(tables).splitlines():
        assert re.search(r"`[\w./-]+\.(rs|py)`", row.split("|")[-2]), row


@pytest.mark.parametrize("page", ["ARCHITECTURE.md", "docs/reference/guarantees.md", "docs/reference/security.md"])
def test_cited_tests_and_functions_exist(page):
    for line in text_of(page).splitlines():
        # In the last column of a table, every name behind a file is defined there. Elsewhere, only long ones are surely names of tests.
        is_row = line.startswith("| ")
        name = r"\w+" if is_row else r"[a-z0-9]+(_[a-z0-9]+){2,}"
        cited = ""
        for code in re.findall(r"`([^`]+)`", line.split("|")[-2] if is_row else line):
            if re.fullmatch(r"[\w./-]+\.(rs|py)", code):
                # Further files of the same folder are cited by their names.
                found = "".join(text_of(file) for file in FILES if file == code or file.endswith(f"/{code}"))
                assert found, f"{page} cites {code}"
                cited += found
            elif cited and re.fullmatch(name, code):
                assert re.search(rf"\b(fn|def|struct) {code}\b", cited), f"{page} cites {code}"
