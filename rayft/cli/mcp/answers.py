"""Formats query results for a language model, within limits on rows and bytes.

The tools of ``rayft mcp`` answer with a line of JSON for each row, and a last line that says
whether rows were cut. Embeddings are replaced by their length. In search hits, long texts shrink to
an excerpt around the search words.
"""

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

# The shortest list of floats, and of integers, that is taken for an embedding.
FOLDED_FLOATS_MIN, FOLDED_INTEGERS_MIN = 64, 256
BYTES_MIN = 1_000
_NOTES_BYTES = 600  # the part of an answer that is kept free for what follows the rows
_CUT = " [cut]"
_HIT_BYTES_MIN = 400  # in less, a hit would show little more than its id
_EXCERPT_CHARS_MIN = 40


@dataclass(frozen=True, slots=True)
class AnswerLimits:
    """The limits on one answer, with the methods that fit results into them."""

    rows_max: int
    bytes_max: int  # in UTF-8

    def bounded(self, text: str) -> str:
        """Cut a text to the limit, and mark the cut."""
        return _cut(text, self.bytes_max)

    def shortened(self, rows: Sequence[Any], words: Sequence[str]) -> list[Any]:
        """Shorten the longest texts and lists, so that each row leaves room for the others.

        What remains of a text is the part around the first of ``words`` in it.
        """
        sought = re.compile("|".join(map(re.escape, words)), re.IGNORECASE)
        fitted = [_folded(row) for row in rows]
        room = self.bytes_max - _NOTES_BYTES
        shown = sorted(range(min(len(rows), self.rows_max)), key=lambda at: _size(fitted[at]))
        for done, at in enumerate(shown):
            share = max(room // (len(shown) - done), _HIT_BYTES_MIN)
            fitted[at] = _within(fitted[at], share, sought)
            room -= _size(fitted[at])
        return fitted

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


def _size(row: Any) -> int:
    return len(json.dumps(row, ensure_ascii=False).encode(errors="replace")) + 1


def _within(row: dict[str, Any], bytes_max: int, sought: re.Pattern[str]) -> dict[str, Any]:
    """Fit a row with a ``hit`` into a size: by excerpts, and then by leaving properties out."""
    properties = row["hit"]["properties"]

    def with_properties(kept: Mapping[str, Any]) -> dict[str, Any]:
        return {**row, "hit": {**row["hit"], "properties": kept}}

    short = properties
    chars_max = bytes_max
    while _size(with_properties(short)) > bytes_max and chars_max >= _EXCERPT_CHARS_MIN:
        short = {key: _excerpt(value, chars_max, sought) for key, value in properties.items()}
        chars_max = chars_max * 2 // 3
    kept = sorted(short.items(), key=lambda item: not sought.search(str(item[1])))
    fitted = with_properties(short)
    while _size(fitted) > bytes_max and len(kept) > 1:
        kept = kept[: len(kept) * 2 // 3]
        fitted = {**with_properties(dict(kept)), "propertiesLeftOut": len(short) - len(kept)}
    return fitted


def _excerpt(value: Any, chars_max: int, sought: re.Pattern[str]) -> Any:
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    if len(text) <= chars_max:
        return value
    found = sought.search(text)
    start = max(min((found.start() if found else 0) - chars_max // 3, len(text) - chars_max), 0)
    return (
        f"{'…' if start else ''}{text[start : start + chars_max]} [cut from {len(text)} characters]"
    )


def _cut(text: str, bytes_max: int) -> str:
    encoded = text.encode(errors="replace")
    if len(encoded) <= bytes_max:
        return text
    return encoded[: bytes_max - len(_CUT)].decode(errors="ignore") + _CUT


def _folded(value: Any) -> Any:
    """Replace each long list of numbers in a value by a text with its length."""
    if isinstance(value, Mapping):
        return {key: _folded(each) for key, each in value.items()}
    if not isinstance(value, list):
        return value
    types = set(map(type, value))
    length_min = FOLDED_FLOATS_MIN if float in types else FOLDED_INTEGERS_MIN
    if types <= {int, float} and len(value) >= length_min:
        return f"<{len(value)} numbers>"
    return [_folded(each) for each in value]
