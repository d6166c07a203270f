"""Encodes the response body of the Query API, as one JSON document or as JSON Lines.

A document has ``data`` with the names of the columns and the rows, followed by the summary:
counters, notifications, a plan, bookmarks, errors. In JSON Lines each line is an event (``Header``,
``Record``, ``Summary``, ``Error``), so that a client can use the first rows while others are made.

Source: https://neo4j.com/docs/query-api/current/.
"""

import json
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from rayft.actors.base.json_values import query_api_value
from rayft.actors.database.gateway.http.typed_json import typed

PLAIN_JSON: Final = "application/json"
TYPED_JSON: Final = "application/vnd.neo4j.query"
_TYPED = re.compile(re.escape(TYPED_JSON) + r"(\.v1\.[0-2])?")


def is_typed(media_type: str) -> bool:
    """Whether a media type is the Query API's typed JSON."""
    return _TYPED.fullmatch(media_type) is not None


class Document:
    """Encodes a response of the Query API as one JSON document."""

    def __init__(self, media_type: str) -> None:
        self.media_type = media_type
        self._value = typed if is_typed(media_type) else query_api_value
        self._in_data = False
        self._any_row = False

    def head(self, fields: Sequence[str]) -> bytes:
        """Encode the start of the document, with the column names. Only for query results."""
        self._in_data = True
        return f'{{"data":{{"fields":{_text(fields)},"values":['.encode()

    def rows(self, rows: Sequence[Sequence[Any]]) -> bytes:
        """Encode the next rows of the result."""
        if not rows:
            return b""
        comma = "," if self._any_row else ""
        self._any_row = True
        # ``[1:-1]`` strips the outer brackets, since the rows continue the open list.
        return (comma + _text([list(map(self._value, row)) for row in rows])[1:-1]).encode()

    def end(self, summary: Mapping[str, Any]) -> bytes:
        """Encode the end of the document, with the summary."""
        text = _text(summary)
        if not self._in_data:
            return text.encode()
        # Close ``values`` and ``data``, and go on with the summary's keys, without its "{".
        return ("]}" + ("," if summary else "") + text[1:]).encode()

    def failure(self, errors: Sequence[Mapping[str, str]]) -> bytes:
        """Encode the end of the document for a query that has failed after its first rows."""
        return self.end({"errors": errors})


class Lines:
    """Encodes a response of the Query API as JSON Lines."""

    def __init__(self, media_type: str) -> None:
        self.media_type = media_type
        self._value = typed if is_typed(media_type.removesuffix("+jsonl")) else query_api_value

    def head(self, fields: Sequence[str]) -> bytes:
        return _event("Header", {"fields": fields})

    def rows(self, rows: Sequence[Sequence[Any]]) -> bytes:
        return b"".join(_event("Record", list(map(self._value, row))) for row in rows)

    def end(self, summary: Mapping[str, Any]) -> bytes:
        return _event("Summary", summary)

    def failure(self, errors: Sequence[Mapping[str, str]]) -> bytes:
        return _event("Error", errors)


def answer_form(accept: str) -> Document | Lines | None:
    """The encoder for a request's ``Accept`` header; None if no supported type is accepted."""
    for offer in accept.split(",") if accept else [PLAIN_JSON]:
        name = offer.partition(";")[0].strip().lower()
        if name in ("*/*", "application/*", PLAIN_JSON):
            return Document(PLAIN_JSON)
        if is_typed(name):
            return Document(name)
        if name == "application/jsonl" or (name.endswith("+jsonl") and is_typed(name[:-6])):
            return Lines(name)
    return None


def _text(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def _event(name: str, body: Any) -> bytes:
    return f'{{"$event":"{name}","_body":{_text(body)}}}\n'.encode()


# --- the end of a result --------------------------------------------------------------------------

_COUNTERS = (
    "nodes-created",
    "nodes-deleted",
    "properties-set",
    "relationships-created",
    "relationships-deleted",
    "labels-added",
    "labels-removed",
    "indexes-added",
    "indexes-removed",
    "constraints-added",
    "constraints-removed",
)
# Finds what to capitalize in order to turn "nodes-created" into "nodesCreated".
_ONE_NAME = re.compile("-(.)")


def summary_of(metadata: Mapping[str, Any], *, counters: bool) -> dict[str, Any]:
    """Convert Bolt's summary of a result to the fields of the Query API."""
    summary: dict[str, Any] = {}
    notifications = [_notification(s) for s in metadata.get("statuses", ()) if "neo4j_code" in s]
    if notifications:
        summary["notifications"] = notifications
    if counters:
        summary["counters"] = _counters(metadata.get("stats", {}))
    if "plan" in metadata:
        summary["queryPlan"] = _plan(metadata["plan"], _planned)
    if "profile" in metadata:
        summary["profiledQueryPlan"] = _plan(metadata["profile"], _profiled)
    if "bookmark" in metadata:
        summary["bookmarks"] = [metadata["bookmark"]]
    if "type" in metadata:
        summary["queryType"] = metadata["type"]
    return summary


def _notification(status: Mapping[str, Any]) -> dict[str, Any]:
    record = status["diagnostic_record"]
    notification = {
        "code": status["neo4j_code"],
        "description": status["description"],
        "severity": record["_severity"],
        "title": status["title"],
        "category": record["_classification"],
    }
    return (
        {**notification, "position": record["_position"]} if "_position" in record else notification
    )


def _counters(stats: Mapping[str, int]) -> dict[str, Any]:
    counted = {
        _ONE_NAME.sub(lambda match: match[1].upper(), name): stats.get(name, 0)
        for name in _COUNTERS
    }
    return {
        "containsUpdates": any(counted.values()),
        **counted,
        "containsSystemUpdates": stats.get("system-updates", 0) > 0,
        "systemUpdates": stats.get("system-updates", 0),
    }


def _plan(
    node: Mapping[str, Any], describe: Callable[[Mapping[str, Any]], dict[str, Any]]
) -> dict[str, Any]:
    children = [_plan(child, describe) for child in node["children"]]
    return {**describe(node), "children": children}


def _planned(node: Mapping[str, Any]) -> dict[str, Any]:
    return {
        "operatorType": node["operatorType"],
        "arguments": query_api_value(node["args"]),
        "identifiers": node["identifiers"],
    }


def _profiled(node: Mapping[str, Any]) -> dict[str, Any]:
    measured = {"records": node["rows"]} if "rows" in node else {}
    if "time" in node:
        measured["time"] = node["time"]
    return {**measured, **_planned(node)}
