"""Turns results into texts that fit a language model's context: a line of JSON for each row."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

__all__ = ["BYTES_MIN", "AnswerLimits"]

# The shortest list of floats, and of integers, that is taken for an embedding.
FOLDED_FLOATS_MIN, FOLDED_INTEGERS_MIN = 64, 256
BYTES_MIN = 1_000
_NOTES_BYTES = 600  # the part of an answer that is kept free for what follows the rows
_CUT = " [cut]"


@dataclass(frozen=True, slots=True)
class AnswerLimits:
    rows_max: int
    bytes_max: int  # in UTF-8

    def bounded(self, text: str) -> str:
        """Cut a text to the limit, and mark the cut."""
        return _cut(text, self.bytes_max)

    def table(self, rows: Iterable[Mapping[str, Any]]) -> str:
        """Show the first rows, and say in the last line whether they are all."""
        lines: list[str] = []
        room = self.bytes_max - _NOTES_BYTES
        for row in rows:
            if len(lines) == self.rows_max:
                ending = f"Cut at {self.rows_max} rows. There are more: narrow the request."
                break
            line = json.dumps(_folded(row), ensure_ascii=False)
            if (size := len(line.encode()) + 1) > room:
                lines = lines or [_cut(line, room)]
                ending = f"Cut at {self.bytes_max} bytes. Return fewer rows, or shorter values."
                break
            lines.append(line)
            room -= size
        else:
            ending = "1 row." if len(lines) == 1 else f"{len(lines)} rows."
        return "\n".join([*lines, ending])


def _cut(text: str, bytes_max: int) -> str:
    encoded = text.encode(errors="replace")
    if len(encoded) <= bytes_max:
        return text
    return encoded[: bytes_max - len(_CUT)].decode(errors="ignore") + _CUT


def _folded(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {key: _folded(each) for key, each in value.items()}
    if not isinstance(value, list):
        return value
    types = set(map(type, value))
    length_min = FOLDED_FLOATS_MIN if float in types else FOLDED_INTEGERS_MIN
    if types <= {int, float} and len(value) >= length_min:
        return f"<{len(value)} numbers>"
    return [_folded(each) for each in value]
