"""Formats lists, byte arrays, vectors and nested values as the text of a single cell."""

import json
import math
from collections.abc import Iterable
from typing import Any, Final

from rayft.graph.values.number_vectors import NumberVector, is_driver_vector
from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.typed_text import (
    JSON,
    PAIRS,
    TYPE_KEY,
    VALUE_KEY,
    is_temporal,
    text_of,
    type_of,
)

DELIMITER: Final = ";"


def member_texts(value: Any) -> list[Any] | None:
    """The texts of a list's members, as ``parse_list`` takes them; ``None`` for other values."""
    if isinstance(value, (bytes, bytearray)):
        return [str(byte if byte < 128 else byte - 256) for byte in value]  # signed, as in Java
    if is_driver_vector(value) or type(value) is NumberVector:
        return [text_of(member) for member in value.to_native()]
    if not isinstance(value, list):
        return None
    if type_of(value) == "any[]":
        return [_pair(member) for member in value]
    return [text_of(member) for member in value]


def _pair(value: Any) -> list[Any]:
    texts = member_texts(value)
    return [type_of(value), text_of(value) if texts is None else texts]


def json_form(value: Any) -> Any:
    """Convert a nested value to the types of JSON, so that ``parse_json_form`` gives it back."""
    kind = type(value)
    if value is None or kind in (str, int, bool) or (kind is float and math.isfinite(value)):
        return value
    if kind is list:
        return list(map(json_form, value))
    if kind is not dict:
        return dict(zip((TYPE_KEY, VALUE_KEY), _pair(value), strict=True))
    members = {key: json_form(value[key]) for key in sorted(value)}
    if members.keys() == {TYPE_KEY, VALUE_KEY}:
        return {TYPE_KEY: PAIRS, VALUE_KEY: list(map(list, members.items()))}
    return members


def json_notes(types: Iterable[str]) -> list[str]:
    """Return a note for the user if an export has written nested values as JSON text."""
    note = (
        "maps and nested lists were written as JSON text, with the type json. rayft import "
        "restores them in a database with the option nestedProperties. Neo4j cannot store them"
    )
    return [note] if JSON in types else []


def list_text(value: Any, raw: bool) -> tuple[str, bool]:
    """Format a value as the text of one cell. Returns (text, whether it has backslash escapes)."""
    if type(value) in (str, int, float, bool) or is_temporal(value):
        return text_of(value), False
    if isinstance(value, (list, dict)) and type_of(value) == JSON:
        return json.dumps(json_form(value), ensure_ascii=False), False
    texts = member_texts(value)
    if texts is None:
        return text_of(value), False
    members = [text if isinstance(text, str) else json.dumps(text) for text in texts]
    text = DELIMITER.join(members)
    if members != [""] and not any(DELIMITER in m or "\\" in m for m in members):
        return text, False
    if raw:
        if members == [""] or any(DELIMITER in m for m in members):
            raise FileProblem(
                f"a list cannot be written as it is: {members!r} has an element with a semicolon, "
                f"or only one empty element. Leave out {option('raw', True)}, or use "
                f"{option('format', 'jsonl')}"
            )
        return text, False
    escaped = (one.replace("\\", "\\\\").replace(DELIMITER, f"\\{DELIMITER}") for one in members)
    return DELIMITER.join(escaped) if members != [""] else "\\", True
