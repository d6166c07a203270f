"""Warns if LOAD CSV seems to use the wrong delimiter, or to read a title as its first row.

Neither is an error, but the query then finds null in every column. Both are detected from the first
lines. The delimiter is suspect if most lines contain another delimiter equally often. The first
line looks like a title if it has fewer fields than the table below it.

``load_csv.py`` calls ``layout_notifications`` with the first batch of lines. For example, the lines
``a;b`` and ``1;2``, split at commas, give the advice to add ``FIELDTERMINATOR ';'``.
"""

from collections import Counter
from collections.abc import Iterator
from typing import Final

from rayft.graph.notifications import Notification

DELIMITERS: Final = (",", ";", "\t", "|")
_SAMPLED_LINES: Final = 30


def layout_notifications(
    name: str, lines: list[list[str]], delimiter: str, *, headers: bool
) -> Iterator[Notification]:
    """Yield warnings about a file whose first lines were split at ``delimiter``."""
    lines = lines[:_SAMPLED_LINES]
    texts = [delimiter.join(line) for line in lines]
    for candidate in DELIMITERS:
        usual_count = _majority_count([text.count(candidate) for text in texts])
        if candidate == delimiter or not usual_count:
            continue
        first_typical = next(
            at for at, text in enumerate(texts) if text.count(candidate) == usual_count
        )
        # The present delimiter has not split that line at all, so the candidate fits better.
        if len(lines[first_typical]) == 1:
            yield _warning("CsvDelimiter", f"{name!r} {delimiter_advice(candidate)}.")
            lines = [text.split(candidate) for text in texts]
            break
    if _has_title(lines):
        taken = "the names of the columns" if headers else "a row"
        yield _warning(
            "CsvTitleRow",
            f"{name!r} seems to begin with a title, which was taken for {taken}. Remove the lines "
            "above the table, or read the file without headers and leave them out with WITH row "
            "SKIP.",
        )


def delimiter_advice(delimiter: str) -> str:
    """Return the advice to use ``delimiter``, as text that follows the name of the file."""
    return (
        f"seems to have the delimiter {delimiter!r}: add FIELDTERMINATOR {delimiter!r} after the "
        f"variable, or DELIMITER {delimiter!r} in Memgraph's form"
    )


def _majority_count(counts: list[int]) -> int:
    """Return the count that more than half of the lines have; 0 if there is none."""
    count, times = Counter(counts).most_common(1)[0]
    return count if 2 * times > len(counts) else 0


def _has_title(lines: list[list[str]]) -> bool:
    """Whether a CSV file's first line is a title, padded with empty fields or not."""
    first, *others = lines
    width = _majority_count([len(line) for line in others]) if others else 0
    has_one_cell = bool(first[0]) and not any(first[1:])
    is_above_table = any(len(line) == width and all(line[1:]) for line in others)
    return has_one_cell and is_above_table and width > min(len(first), 2)


def _warning(code: str, description: str) -> Notification:
    return Notification(
        f"Statement.{code}",
        "LOAD CSV may have misread its file.",
        description,
        "GENERIC",
        "01000",
        f"warn: {description}",
    )
