#!/usr/bin/env python3
"""Writes the generated parts of docs/reference/commands.md and docs/reference/configuration.md.

    tools/reference.py target/debug       # the folder with the programs

Commands and flags come from the programs' `-h`. Settings come from the doc comments of `ConfigFile` and its sections:

- The comment of a setting ends with "Default: `VALUE`." or "Example: `VALUE`.", where the value is TOML.
- A setting that has a flag begins with "As `--flag`." instead of repeating the flag's help, which may also supply the default.
"""

import collections
import dataclasses
import itertools
import pathlib
import re
import subprocess
import sys
import textwrap
import tomllib
from collections.abc import Iterator

REPOSITORY = pathlib.Path(__file__).resolve().parents[1]
# The folders that have `ConfigFile`, its sections and `NodeArgs`.
SOURCES = ["tools/node/src", "tools/integrations/src", "tools/sftp/src"]
BEGIN = "<!-- Written by tools/reference.py: change the code, and run that. -->\n"
END = "<!-- End of what tools/reference.py writes. -->\n"
# A flag that this many commands have with the same help is described once.
SHARED_COMMANDS_MIN = 3
# Help that is no longer than a reference to another command is repeated.
REPEATED_WORDS_MAX = 4


@dataclasses.dataclass(frozen=True)
class Field:
    name: str
    type: str
    comment: str


def name_in_file(name: str, kind: str, attributes: str) -> tuple[str, str]:
    """The name and the type of a field as users write them. A renamed field with its own parser is an optional text."""
    renamed = re.search(r'rename = "(\w+)", deserialize_with', attributes)
    return (renamed[1], "Option<String>") if renamed else (name, kind)


def read_structs() -> dict[str, list[Field]]:
    """The fields of all public structs, without those that serde skips."""
    field = re.compile(r"((?:    ///.*\n)*)((?:    #\[.*\n)*)    pub (\w+): (.+),")
    structs = {}
    for path in sorted(path for folder in SOURCES for path in (REPOSITORY / folder).rglob("*.rs")):
        for struct, body in re.findall(r"^pub struct (\w+) \{\n(.*?)^\}", path.read_text(), re.MULTILINE | re.DOTALL):
            structs[struct] = [
                Field(*name_in_file(name, kind, attributes), " ".join(comment.replace("    ///", "").split()))
                for comment, attributes, name, kind in field.findall(body)
                if "serde(skip)" not in attributes
            ]
    return structs


def comment_lines(text: str) -> list[str]:
    # A reference to a heading stays in one line, so that a search finds it.
    text = re.sub(r'"[^"]+" in \S+', lambda found: found[0].replace(" ", "\0"), text.replace("docs/reference/", "").replace("docs/", "../"))
    lines = textwrap.wrap(text, 110, initial_indent="# ", subsequent_indent="# ", break_long_words=False, break_on_hyphens=False)
    return [line.replace("\0", " ") for line in lines]


def setting_lines(field: Field, flags: dict[str, Field]) -> list[str]:
    text, notes = field.comment, []
    value = ""
    if stated := re.search(r"(Default|Example): `([^`]+)`\.$", text):
        text, value = text[: stated.start()], stated[2]
        notes += ["default"] if stated[1] == "Default" else []
    if named := re.match(r"As `(--[a-z-]+)`\.", text):
        flag = flags[named[1]]
        meaning = re.sub(r"; may be repeated[^.]*", "", flag.comment)
        if not value and flag.type == "bool":
            value, notes = "false", ["default"]
        elif not value and (default := re.search(r" \[default: (\S+)\]$", meaning)):
            meaning, value, notes = meaning[: default.start()], f'"{default[1]}"', ["default"]
        text = f"{meaning}.{text[named.end() :]}"
        notes.append(named[1])
    if not value:
        raise ValueError(f'the doc comment of the setting {field.name} must end with "Default: `VALUE`." or "Example: `VALUE`."')
    return [*comment_lines(text), f"{field.name} = {value}" + (f"  # {', '.join(notes)}" if notes else "")]


def section_lines(structs: dict[str, list[Field]], struct: str, prefix: str) -> Iterator[str]:
    flags = {f"--{field.name.replace('_', '-')}": field for field in structs["NodeArgs"]}
    sections = []
    for field in structs[struct]:
        inner = re.sub(r"(?:Option|Vec)<(.+)>", r"\1", field.type)
        if inner in structs:
            sections.append((field, inner))
        else:
            yield from setting_lines(field, flags)
    for field, inner in sections:
        name = prefix + field.name
        yield ""
        yield from comment_lines(field.comment)
        yield f"[[{name}]]" if field.type.startswith("Vec<") else f"[{name}]"
        yield from section_lines(structs, inner, f"{name}.")


def settings() -> str:
    text = "\n".join(section_lines(read_structs(), "ConfigFile", ""))
    tomllib.loads(text)
    return f"```toml\n{text}\n```\n"


@dataclasses.dataclass(frozen=True)
class Entry:
    """A subcommand, argument or flag in the output of `-h`."""

    name: str
    text: str

    @property
    def flag(self) -> str:
        found = re.search(r"--[a-z][\w-]*", self.name)
        return found[0] if found else ""


@dataclasses.dataclass
class Help:
    about: str
    usage: str
    # Both by their headings.
    subcommands: dict[str, list[Entry]]
    options: dict[str, list[Entry]]

    def all_options(self) -> list[Entry]:
        return [entry for entries in self.options.values() for entry in entries]


def read_help(binaries: pathlib.Path, command: list[str]) -> Help:
    # Without other variables, because the help shows their values.
    text = subprocess.check_output([binaries / command[0], *command[1:], "-h"], env={"COLUMNS": "1000"}, text=True)
    about, _, usage = text.partition("\nUsage: ")
    usage = usage.partition("\n")[0].replace(" [OPTIONS]", "").replace(" [COMMAND]", "")
    found = Help(" ".join(about.split()), usage, {}, {})
    for heading, body in re.findall(r"^([A-Z].*):\n((?:  .*\n)+)", text, re.MULTILINE):
        if heading in ("Examples", "Exit codes", "A job file"):
            continue
        for lines in re.split(r"\n(?! {8})", body.rstrip()):
            name, *meaning = re.split(r"\s{2,}", lines.strip())
            if name not in ("help", "-h, --help", "-V, --version"):
                kind = found.subcommands if name[0].isalpha() else found.options
                kind.setdefault(heading, []).append(Entry(name, " ".join(meaning)))
    return found


def runnable(binaries: pathlib.Path, command: list[str]) -> Iterator[Help]:
    """The command and all below it, without those that need a subcommand."""
    found = read_help(binaries, command)
    if "<COMMAND>" not in found.usage:
        yield found
    for entries in found.subcommands.values():
        for entry in entries:
            yield from runnable(binaries, [*command, entry.name])


def item(name: str, text: str, indent: str = "") -> str:
    text = re.sub(r"`[^`]*`|[<*]", lambda found: found[0] if len(found[0]) > 1 else f"\\{found[0]}", text)
    return f"{indent}- `{name}`: {text}\n"


def items(entries: list[Entry], indent: str = "") -> str:
    return "".join(item(entry.name, entry.text, indent) for entry in entries if entry.text)


def option_items(command: Help, options: list[Entry], described_at: dict[Entry, str]) -> str:
    """Flags that an earlier command has described refer to it. Adds the others to `described_at`."""
    name = " ".join(itertools.takewhile(lambda word: word[0].isalpha(), command.usage.split()[1:]))
    by_command = collections.defaultdict(list)
    for entry in options:
        is_long_flag = entry.flag and len(entry.text.split()) > REPEATED_WORDS_MAX
        by_command[described_at.setdefault(entry, name) if is_long_flag else name].append(entry)
    text = items(by_command.pop(name, []), "  ")
    for earlier, entries in by_command.items():
        text += item("`, `".join(entry.flag for entry in entries), f"As for `{earlier}`", "  ")
    return text


def command_items(command: Help, options: list[Entry], shared: list[Entry], described_at: dict[Entry, str]) -> str:
    """The usage names the arguments, so only those with a default get a line."""
    usage = command.usage
    for entry in options:
        if not entry.flag and (values := re.search(r"\[possible values: (.+?)\]", entry.text)):
            usage = usage.replace(entry.name, entry.name[0] + values[1].replace(", ", "|") + entry.name[-1])
    named = ", ".join(f"`{entry.flag}`" for entry in options if entry in shared)
    own = [entry for entry in options if entry not in shared and (entry.flag or ("[default:" in entry.text and entry.name in usage))]
    return item(usage, command.about + (f" ({named})" if named else "")) + option_items(command, own, described_at)


def bucketsctl(binaries: pathlib.Path) -> str:
    top = read_help(binaries, ["bucketsctl"])
    groups = {
        heading: [found for entry in entries for found in runnable(binaries, ["bucketsctl", entry.name])]
        for heading, entries in top.subcommands.items()
    }
    every = [command for group in groups.values() for command in group]
    uses = collections.Counter(entry for command in every for entry in command.all_options() if entry.flag)
    of_most = [entry for entry, count in uses.items() if count > len(every) // 2]
    # The commands name a shared flag without its help, so only one meaning of each name can be shared.
    shared: dict[str, Entry] = {}
    for entry, count in uses.most_common():
        if count >= SHARED_COMMANDS_MIN and entry not in of_most:
            shared.setdefault(entry.flag, entry)
    text = ""
    described_at: dict[Entry, str] = {}
    for heading, group in groups.items():
        text += f"## {heading}\n\n"
        for command in group:
            options = [entry for entry in command.all_options() if entry not in of_most]
            text += command_items(command, options, list(shared.values()), described_at)
        text += "\n"
    text += "## Common flags\n\nAll commands have `--json`, and those that talk to a server have the other flags of this list:\n\n"
    text += items(of_most)
    return text + f"\nThe commands above name these in parentheses:\n\n{items([shared[flag] for flag in sorted(shared)])}"


def commands(binaries: pathlib.Path) -> str:
    node, server, bench = (read_help(binaries, command.split()) for command in ("bucketsd", "bucketsd server", "bucketsbench"))
    of_settings = set(re.findall(r"(--[a-z-]+)$", settings(), re.MULTILINE))
    text = bucketsctl(binaries)
    text += "\n## bucketsd\n\nRuns a node. Most of its flags are [settings](configuration.md#settings). The others are:\n\n"
    text += items([entry for entry in node.all_options() if entry.flag not in of_settings])
    text += "\n`bucketsd server` has [MinIO's command line](server.md), which adds:\n\n"
    text += items([entry for entry in server.all_options() if entry not in node.all_options()])
    return text + f"\n## bucketsbench\n\n{bench.about}.\n\n{items(bench.all_options())}"


def pages(binaries: pathlib.Path) -> dict[pathlib.Path, str]:
    """Both pages as they should be."""
    texts = {}
    for name, generated in {"commands.md": commands(binaries), "configuration.md": settings()}.items():
        page = REPOSITORY / "docs/reference" / name
        before, rest = page.read_text().split(BEGIN)
        _, after = rest.split(END)
        texts[page] = f"{before}{BEGIN}\n{generated}\n{END}{after}"
    return texts


def main() -> None:
    if len(sys.argv) != 2 or not pathlib.Path(sys.argv[1], "bucketsd").exists():
        sys.exit(__doc__)
    for page, text in pages(pathlib.Path(sys.argv[1]).absolute()).items():
        page.write_text(text)


if __name__ == "__main__":
    main()
