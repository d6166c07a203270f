"""Named time zones keep their rules in the years that the tables of pytz lack."""

from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pandas as pd
import pytest

import rayft

BERLIN, SYDNEY = ZoneInfo("Europe/Berlin"), ZoneInfo("Australia/Sydney")
MOMENTS = [
    datetime(2040, 7, 1, 14, tzinfo=BERLIN),
    datetime(2040, 1, 1, 14, tzinfo=BERLIN),
    datetime(1899, 7, 1, 14, tzinfo=BERLIN),
    datetime(2040, 7, 1, 14, tzinfo=SYDNEY),
    *(datetime(2040, 10, 28, 2, 30, tzinfo=BERLIN, fold=fold) for fold in (0, 1)),
    *(datetime(2040, 4, 1, 2, 30, tzinfo=SYDNEY, fold=fold) for fold in (0, 1)),
]


@pytest.fixture(scope="module")
def db():
    with rayft.open() as db:
        yield db


def literal(moment):
    return f"{moment.isoformat()}[{moment.tzinfo.key}]"


@pytest.mark.parametrize("moment", MOMENTS, ids=literal)
def test_a_parameter_is_stored_as_its_literal(db, moment):
    text = literal(moment)
    db.query("CREATE (:Event {text: $text, at: $at})", text=text, at=moment)
    frame = pd.DataFrame({"text": [text], "at": pd.Series([moment], dtype=object)})
    db.write(frame, "CREATE (:Event {text: row.text, at: row.at})")
    read = "MATCH (e {text: $text}) RETURN toString(e.at), e.at = datetime($text), e.at"
    rows = [(shown, same, at.utcoffset()) for shown, same, at in db.query(read, text=text)]
    assert rows == [(text, True, moment.utcoffset())] * 2


def test_memgraphs_procedures_know_a_distant_summer(db):
    noon = int(datetime(2040, 7, 1, 12, tzinfo=UTC).timestamp())
    both = (
        "CALL date.format($noon, 's', '%H', 'Europe/Berlin') YIELD formatted "
        "CALL date.parse('2040-07-01 14', 's', '%Y-%m-%d %H', 'Europe/Berlin') YIELD parsed "
        "RETURN formatted, parsed"
    )
    assert list(db.query(both, noon=noon).single()) == ["14", noon]
