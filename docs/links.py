"""A preprocessor of mdBook: replaces links to files outside of this folder with their paths in the repository."""

import json
import posixpath
import re
import sys


def to_source(text, page):
    def replace(link):
        target = posixpath.normpath(posixpath.join("docs", posixpath.dirname(page), link[2]))
        if target.startswith("docs/"):
            return link[0]
        return f"`{target}`" if link[1].strip("`") == target else f"{link[1]} (`{target}{link[3]}`)"

    return re.sub(r"\[([^\[\]]*)\]\((\.\./[^)#\s]*)([^)\s]*)\)", replace, text)


def change(items):
    for item in items:
        if isinstance(item, dict) and (chapter := item.get("Chapter")):
            chapter["content"] = to_source(chapter["content"], chapter["path"])
            change(chapter["sub_items"])


if len(sys.argv) > 1:  # "supports RENDERER"
    sys.exit(0)
_, book = json.load(sys.stdin)
change(book.get("items") or book["sections"])
json.dump(book, sys.stdout)
