"""The public items of crates with their types, from the JSON of rustdoc.

A type counts by its name, so that it can move to another module or crate. Items are followed through re-exports, also into other crates.
"""

import json

# Details that no caller depends on.
IGNORED = {"id", "impls", "implementations", "has_body", "const", "expr", "value", "is_const", "items", "discriminant"}


class Crate:
    def __init__(self, file):
        document = json.loads(file.read_text())
        self.items = {int(number): item for number, item in document["index"].items()}
        self.paths = {int(number): (entry["kind"], *entry["path"]) for number, entry in document["paths"].items()}
        self.root = self.items[document["root"]]

    def find(self, numbers):
        return [self.items[number] for number in numbers if number in self.items]

    def normalized(self, value):
        """Without numbers of items, paths of types and names of parameters."""
        if isinstance(value, list):
            return [self.normalized(one) for one in value]
        if not isinstance(value, dict):
            return value
        if "path" in value and "id" in value:
            value = value | {"path": self.paths.get(value["id"], value["path"].split("::"))[-1]}
        if "is_c_variadic" in value:
            value = value | {"inputs": [kind for _, kind in value["inputs"]]}
        return {name: self.normalized(one) for name, one in value.items() if name not in IGNORED and one}


def kind_of(item):
    (pair,) = item["inner"].items()
    return pair


def is_public(item):
    return item["visibility"] in ("public", "default")


def fields_of(shape):
    if isinstance(shape, str):
        return []
    (fields,) = shape.values()
    return fields if isinstance(fields, list) else fields["fields"]


def members_of(crate, item):
    kind, inner = kind_of(item)
    numbers = fields_of(inner["kind"]) if kind in ("struct", "variant") else inner.get("variants", inner.get("items", []))
    members = crate.find(numbers)
    for block in crate.find(inner.get("impls", [])):
        if block["inner"]["impl"]["trait"] is None:
            members += crate.find(block["inner"]["impl"]["items"])
    return list(filter(is_public, members))


def signature_of(crate, item):
    """That of a type includes its members if a program can list them all, in a literal, a pattern or an `impl`."""
    kind, inner = kind_of(item)
    if kind in ("struct", "variant", "enum"):
        numbers = inner["variants"] if kind == "enum" else fields_of(inner["kind"])
        members = crate.find(numbers)
        is_closed = "non_exhaustive" not in item["attrs"] and len(members) == len(numbers) and all(map(is_public, members))
        return [crate.normalized(inner.get("generics")), sorted(member["name"] for member in members) if is_closed else None]
    if kind == "trait":
        required = [member["name"] for member in crate.find(inner["items"]) if kind_of(member)[1].get("has_body") is False]
        return [crate.normalized(inner), sorted(required)]
    return None if kind in ("module", "macro") else crate.normalized(inner)


def signatures(folder):
    """By the path and the kind of each item, for all crates in the folder."""
    crates = [Crate(file) for file in sorted(folder.glob("*.json"))]
    defined = {path: (crate, crate.items[number]) for crate in crates for number, path in crate.paths.items() if number in crate.items}
    found = {}

    def visit(crate, item, path):
        kind, _ = kind_of(item)
        found.setdefault(f"{path} ({kind})", signature_of(crate, item))
        for member in members_of(crate, item) if kind in ("module", "struct", "enum", "variant", "trait") else []:
            if use := member["inner"].get("use"):
                name = path if use["is_glob"] else f"{path}::{use['name']}"
                if use["id"] in crate.items:
                    visit(crate, crate.items[use["id"]], name)
                elif target := defined.get(crate.paths.get(use["id"])):
                    visit(*target, name)
                else:
                    found[f"{name} (use)"] = None
            elif member["name"]:
                visit(crate, member, f"{path}::{member['name']}")

    for crate in crates:
        visit(crate, crate.root, crate.root["name"])
    return found


def broken(before, now):
    """The items that are gone or have changed."""
    return sorted(name for name, signature in before.items() if name not in now or now[name] != signature)
