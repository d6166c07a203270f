"""The CSV reader reads what Python's strict one does, wherever the pieces of the text end."""

import csv
import io
from collections.abc import Iterator
from random import Random
from typing import Any

import pytest

from rayft.actors.base import csv_reader
from rayft.actors.base.csv_reader import BadRecord, read_records

pytestmark = pytest.mark.extended(needs="generated cases")

BITS = ("a", "é", '"x"', '""', '"a,b"', '"q\nr"', ",", ",", "\n", "\r\n", "\r", '"', " ")


def by_python(text: str) -> Iterator[Any]:
    reader = csv.reader(io.StringIO(text, newline=""), strict=True)
    while True:
        try:
            yield from ((reader.line_num, row) for row in reader if row)
            return
        except csv.Error as error:
            yield "unclosed" if "end of data" in str(error) else (reader.line_num, "fault")


def by_pieces(text: str, size: int) -> Iterator[Any]:
    file = io.StringIO(text, newline="")
    try:
        for records in read_records(iter(lambda: file.read(size) + file.readline(), ""), ","):
            for at, row in enumerate(records.rows()):
                yield records.last_lines[at], "fault" if at in records.faults else row
    except BadRecord:
        yield "unclosed"


def test_as_python_reads() -> None:
    random = Random(1)
    for _ in range(600):
        text = "".join(random.choices(BITS, k=random.randrange(20)))
        assert [*by_pieces(text, random.choice([1, 6, 99]))] == [*by_python(text)], repr(text)


def test_an_open_quote_takes_a_limited_part(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(csv_reader, "RECORD_CHARS_MAX", 100)
    with pytest.raises(BadRecord, match="never closed") as caught:
        list(read_records(iter(['a\n"\n', *["b\n"] * 1_000, '"\n']), ","))
    assert (caught.value.line, caught.value.is_last) == (2, False)
