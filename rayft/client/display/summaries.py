"""Formats a Bolt result summary for display: the plan, notifications and update counters."""

from __future__ import annotations

from collections.abc import Mapping
from html import escape
from typing import Any, Final

from rayft.client.display.notebook import NO_FORMULAS
from rayft.graph.cypher.syntax.literals import CONTROLS

# For each counter of Bolt: the verb, the singular noun and the plural noun.
_CHANGES: Final = {
    "nodes-created": ("created", "node", "nodes"),
    "nodes-deleted": ("deleted", "node", "nodes"),
    "relationships-created": ("created", "relationship", "relationships"),
    "relationships-deleted": ("deleted", "relationship", "relationships"),
    "properties-set": ("set", "property", "properties"),
    "labels-added": ("added", "label", "labels"),
    "labels-removed": ("removed", "label", "labels"),
    "indexes-added": ("added", "index", "indexes"),
    "indexes-removed": ("removed", "index", "indexes"),
    "constraints-added": ("added", "constraint", "constraints"),
    "constraints-removed": ("removed", "constraint", "constraints"),
}
# The colours let a light or a dark background show through.
_NOTE_STYLE: Final = (
    "margin:4px 0;padding:4px 10px;border-left:3px solid #d9a000;background:#d9a00022"
)


def with_notifications(summary: dict[str, Any]) -> dict[str, Any]:
    """Add ``notifications`` in Neo4j's older form to a summary that has GQL status objects."""
    notifications = [
        {
            "code": status["neo4j_code"],
            "title": status.get("title", ""),
            "description": status.get("description", ""),
            "severity": status.get("diagnostic_record", {}).get("_severity", ""),
            "category": status.get("diagnostic_record", {}).get("_classification", ""),
        }
        for status in summary.get("statuses", ())
        if "neo4j_code" in status
    ]
    return {"notifications": notifications, **summary} if notifications else summary


def notes(summary: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return a summary's notifications, converting GQL status objects to Neo4j's older format."""
    return list(with_notifications(dict(summary)).get("notifications", ()))


def note_line(note: Mapping[str, Any]) -> str:
    """Format a notification as one line, without characters that control a terminal."""
    kind = "warning" if note.get("severity") == "WARNING" else "note"
    return f"{kind}: {note.get('description') or note.get('title')}".translate(CONTROLS)


def note_html(line: str) -> str:
    """Render a notification line from ``note_line`` as HTML for a notebook."""
    return f'<div {NO_FORMULAS} style="{_NOTE_STYLE}">{escape(line)}</div>'


def plan_text(summary: Mapping[str, Any]) -> str:
    """Return the table of operators of EXPLAIN or PROFILE; empty for other statements."""
    plan = summary.get("profile") or summary.get("plan") or {}
    text = str(plan.get("args", {}).get("string-representation", "")).rstrip()
    return "\n".join(line.translate(CONTROLS) for line in text.split("\n"))


def changes(summary: Mapping[str, Any]) -> list[str]:
    """Describe a statement's update counters, as phrases such as "created 2 nodes"."""
    stats = summary.get("stats", {})
    return [
        f"{verb} {count:,} {one if count == 1 else several}"
        for name, (verb, one, several) in _CHANGES.items()
        if (count := stats.get(name))
    ]
