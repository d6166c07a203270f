"""A graph as a picture for a notebook, drawn by the scripts of the web page (``rayft/page/``).

The picture is a self-contained iframe. It holds the page's style, its modules as one script, and
the graph in the Query API's typed JSON. The iframe is a sandbox without access to the notebook or
to the network, and it works in a saved notebook, too.
"""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import cache
from html import escape
from typing import Any, Final

from rayft.actors.database.gateway.connections.web_files import page_files
from rayft.actors.database.gateway.http.typed_json import typed
from rayft.graph.cypher.syntax.literals import short_text
from rayft.graph.values import Node, Relationship

# Each picture is saved with its notebook, so its size has limits.
_NODES_MAX: Final = 300
_RELATIONSHIPS_MAX: Final = 1_500
_PROPERTIES_MAX: Final = 40
_VALUE_CHARS_MAX: Final = 200
_LABELS_MAX: Final = 1_000

_POLICY: Final = "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'"
_IMPORT: Final = re.compile(r'^import (\{[^}]*\}) from "([\w./]+)";$', re.MULTILINE)
_EXPORT: Final = re.compile(r"^export ((?:async )?(?:function\*?|class|const) (\w+))", re.MULTILINE)
_COMMENT: Final = re.compile(r"^\s*(//.*|/\*[\s\S]*?\*/)$", re.MULTILINE)

# The colour number of each label. Iframes share no storage, so the numbers are kept here to give a
# label the same colour in all pictures of a notebook.
_label_numbers: dict[str, int] = {}


def graph_picture(entities: Sequence[Node | Relationship], *, is_part: bool) -> str:
    """Return the HTML of an iframe that draws these entities; empty if they include no node.

    ``is_part`` says that the result has more entities than these.
    """
    nodes = [one for one in entities if isinstance(one, Node)][:_NODES_MAX]
    if not nodes:
        return ""
    ids = {node.id for node in nodes}
    between = [e for e in entities if isinstance(e, Relationship) and {e.start, e.end} <= ids]
    drawn: list[Node | Relationship] = [*nodes, *between[:_RELATIONSHIPS_MAX]]
    is_part = is_part or len(drawn) < len(entities)
    content = {"entities": [typed(_shortened(one)) for one in drawn], "isPart": is_part}
    labels = (label for node in nodes for label in node.labels)
    return _frame(content, labels, 320 if len(nodes) <= 5 else 460 if len(nodes) <= 60 else 640)


def schema_picture(counts: Mapping[str, int], links: Sequence[tuple[str, str, str]]) -> str:
    """Return an iframe that draws each label as a node, and each (start, type, end) as an arrow."""
    if not counts:
        return ""
    frequent = dict(sorted(counts.items(), key=lambda item: -item[1])[:_NODES_MAX])
    among = [link for link in links if link[0] in frequent and link[2] in frequent]
    schema = {"counts": list(frequent.items()), "links": among[:_RELATIONSHIPS_MAX]}
    is_part = len(frequent) < len(counts) or min(len(among), _RELATIONSHIPS_MAX) < len(links)
    return _frame({"schema": schema, "isPart": is_part}, frequent, 320 if len(counts) <= 6 else 460)


def _shortened(entity: Node | Relationship) -> Node | Relationship:
    """Copy an entity, replacing long values, such as embeddings, with truncated text."""
    kept = {}
    for key, value in list(entity.properties.items())[:_PROPERTIES_MAX]:
        text = short_text(value, _VALUE_CHARS_MAX)
        kept[key] = value if len(text) < _VALUE_CHARS_MAX else text
    return replace(entity, properties=kept)


def _frame(content: Mapping[str, Any], labels: Iterable[str], height: int) -> str:
    if len(_label_numbers) > _LABELS_MAX:
        _label_numbers.clear()
    numbers = {label: _label_numbers.setdefault(label, len(_label_numbers)) for label in labels}
    data = json.dumps({**content, "labels": list(numbers.items())}, separators=(",", ":"))
    data = data.replace("<", "\\u003c")  # so that no value can close the script element
    document = (
        '<!doctype html><html lang="en"><meta charset="utf-8">'
        f'<meta http-equiv="Content-Security-Policy" content="{_POLICY}">'
        f'<style>{_compact(page_files()["style.css"])}</style><body class="embedded">'
        f'<script type="application/json" id="content">{data}</script>'
        f'<script type="module">{_script()}</script></body></html>'
    )
    # ``srcdoc`` is single-quoted, so the many double quotes in scripts and data need no escaping.
    source = escape(document, quote=False).replace("'", "&#39;")
    style = f"display:block;width:100%;height:{height}px;border:0"
    return (
        f'<iframe title="Graph" sandbox="allow-scripts allow-downloads" allow="fullscreen *" '
        f"style=\"{style}\" srcdoc='{source}'></iframe>"
    )


@cache
def _script() -> str:
    """Bundle ``embedded.js`` and its imports into one script, with a scope for each module.

    The iframe has no URL, so it cannot import files.
    """
    scopes: dict[str, str] = {}

    def add(name: str) -> None:
        def binding(statement: re.Match[str]) -> str:
            imported = posixpath.normpath(posixpath.join(posixpath.dirname(name), statement[2]))
            if imported not in scopes:
                add(imported)
            return f'const {statement[1]} = modules["{imported}"];'

        text = page_files()[name]
        exported = ",".join(found for _, found in _EXPORT.findall(text))
        body = _EXPORT.sub(r"\1", _IMPORT.sub(binding, text))
        scopes[name] = (
            f'modules["{name}"] = (() => {{\n{_compact(body)}\nreturn {{{exported}}};}})();'
        )

    add("embedded.js")
    return "\n".join(["const modules = {};", *scopes.values()])


@cache
def _compact(text: str) -> str:
    """Strip indentation, blank lines and comment lines from a script or style sheet."""
    return "\n".join(filter(None, map(str.strip, _COMMENT.sub("", text).splitlines())))
