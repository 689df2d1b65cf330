"""The console has types of the admin API in TypeScript. Their fields and values are those that the server writes.

Types whose fields depend on the case are not compared: most of them are requests, which the server refuses if they are wrong.
"""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
RUST = [*ROOT.glob("s3-frontend/admin-api/src/*.rs"), *ROOT.glob("ring/src/*.rs")]
TYPESCRIPT = (ROOT / "tools/console/src/admin/types.ts").read_text()
OBJECTS = dict(re.findall(r"^export interface (\w+) \{\n(.*?)^\}", TYPESCRIPT, re.M | re.S))
VALUES = dict(re.findall(r'^export type (\w+) =((?:[\s|]*"[\w-]+")+);', TYPESCRIPT, re.M))
# An erasure code is written as this record.
STORED_AS = {"Coding": "StoredCoding"}
PRIMITIVES = {"bool": "boolean", **dict.fromkeys(("String", "DeploymentId", "DiskUuid", "TimesOfDay"), "string")}
NUMBER = re.compile(r"usize|[iuf]\d+|NonZeroU\d+")


def definition(kind: str, name: str) -> tuple[str, str]:
    """The attributes and the body of a struct or an enum."""
    pattern = re.compile(rf"((?:^#\[.*\]\n)*)^(?:pub )?{kind} {STORED_AS.get(name, name)} \{{\n((?: .*\n|\n)*)^\}}", re.M)
    found = [match for file in RUST for match in pattern.findall(file.read_text())]
    assert len(found) == 1, f"{len(found)} definitions of {kind} {name}"
    return found[0]


def setting(attributes: str, name: str) -> str | None:
    found = re.search(rf'\b{name} = "(.*?)"', attributes)
    return found and found[1]


def camel_case(name: str) -> str:
    first, *rest = name.split("_")
    return first + "".join(part.capitalize() for part in rest)


def typescript(rust: str) -> str:
    if generic := re.fullmatch(r"(\w+)<(.*)>", rust):
        outer, inner = generic[1], typescript(generic[2].removeprefix("String, "))
        return {"Option": f"{inner} | null", "Vec": f"{inner}[]", "BTreeMap": f"Record<string, {inner}>"}[outer]
    return "number" if NUMBER.fullmatch(rust) else PRIMITIVES.get(rust, rust)


def written_fields(name: str) -> dict[str, str]:
    """The fields of a struct in JSON, with their types in TypeScript."""
    _, body = definition("struct", name)
    fields = {}
    for attributes, field, rust in re.findall(r"((?:^    #\[.*\]\n)*)^    (?:pub )?(\w+): (.*),$", body, re.M):
        field = setting(attributes, "rename") or camel_case(field)
        is_left_out = "skip_serializing_if" in attributes
        fields[field] = f"?: {typescript(rust).removesuffix(' | null')}" if is_left_out else f": {typescript(rust)}"
    return fields


def written_values(name: str) -> set[str]:
    """The variants of an enum without fields, in JSON."""
    attributes, body = definition("enum", name)
    change = {
        "lowercase": str.lower,
        "kebab-case": lambda variant: re.sub(r"(?<!^)(?=[A-Z])", "-", variant).lower(),
        "camelCase": lambda variant: variant[0].lower() + variant[1:],
    }[setting(attributes, "rename_all")]
    variants = re.findall(r"((?:^    #\[.*\]\n)*)^    (\w+),$", body, re.M)
    return {setting(of_variant, "rename") or change(variant) for of_variant, variant in variants}


@pytest.mark.parametrize("name", [name for name in OBJECTS if name != "IdentityRequests"])
def test_objects_have_the_fields_that_the_server_writes(name: str) -> None:
    written = written_fields(name)
    # The server accepts requests without these fields.
    has_defaults = "deny_unknown_fields, default" in definition("struct", name)[0]
    for field, declared in re.findall(r"^  (\w+)(\??: .*);$", OBJECTS[name], re.M):
        expected = written.get(field)
        assert declared == expected or (has_defaults and declared == f"?{expected}"), f"{name}.{field}{declared} is {expected}"


@pytest.mark.parametrize("name", VALUES)
def test_values_are_those_that_the_server_writes(name: str) -> None:
    assert set(re.findall(r'"(.*?)"', VALUES[name])) == written_values(name)
