"""A Python date-time becomes the same stored value by every way in."""

from datetime import datetime, timedelta
from io import BytesIO
from itertools import count
from zoneinfo import ZoneInfo

import dateutil.tz
import networkx as nx
import pandas as pd
import pytest
import pytz
from neo4j.time import DateTime

import rayft

BERLIN = pytz.timezone("Europe/Berlin")
WINTER = BERLIN.localize(datetime(2024, 3, 1, 12))
with pytz.open_resource("Asia/Tokyo") as file:
    OTHER_RULES = ZoneInfo.from_file(BytesIO(file.read()), key="Europe/Berlin")
VALUES = {
    "across summer time": lambda: WINTER + timedelta(days=60),
    "on the day of the change": lambda: WINTER + timedelta(days=29, hours=14),
    "just before the change": lambda: WINTER + timedelta(days=29, hours=14, seconds=-1),
    "of the driver": lambda: DateTime.from_native(WINTER + timedelta(days=60)),
    "not localized": lambda: datetime(2024, 7, 1, 12, tzinfo=BERLIN),
    "beyond the tables of pytz": lambda: BERLIN.localize(datetime(2040, 7, 1, 12)),
    "local mean time": lambda: datetime(1880, 7, 1, 12, tzinfo=ZoneInfo("Europe/Berlin")),
    "skipped": lambda: datetime(2024, 3, 31, 2, 30, tzinfo=ZoneInfo("Europe/Berlin")),
    "repeated": lambda: datetime(2024, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin")),
    "by other rules": lambda: datetime(2024, 7, 1, 12, tzinfo=OTHER_RULES),
    "of pandas": lambda: pd.Timestamp("2024-07-01 12:00:00.000000001", tz="Europe/Berlin"),
    "of dateutil": lambda: datetime(2024, 7, 1, 12, tzinfo=dateutil.tz.tzoffset(None, 3600)),
}
LABELS = (f"E{number}" for number in count())


@pytest.fixture(scope="module")
def db():
    with rayft.open(allow_user_functions=True) as db:
        db.query("ALTER DATABASE neo4j SET OPTION nestedProperties true")
        yield db


def as_parameter(db, value):
    return db.query("RETURN toString($at)", at=value).single()[0]


@pytest.mark.sampled(3)
@pytest.mark.parametrize("name", VALUES)
def test_imports_store_what_a_parameter_becomes(db, name):
    value = VALUES[name]()
    label = next(LABELS)
    row = {"at": value, "list": [value], "map": {"deep": [value]}}
    graph = nx.DiGraph()
    graph.add_node(1, **row)
    graph.add_edge(1, 1, **row)
    db.import_nodes([row], label, append=True)
    db.import_nodes(pd.DataFrame([row], dtype=object), label, append=True)
    db.import_networkx(graph, label=label, type=label, key=None)
    stored = db.query(
        f"CALL () {{ MATCH (e:{label}) RETURN e UNION ALL MATCH ()-[e:{label}]->() RETURN e }} "
        "UNWIND [e.at, e.list[0], e.map.deep[0]] AS at RETURN toString(at)"
    )
    assert [text for (text,) in stored] == [as_parameter(db, value)] * 12


@pytest.mark.sampled(3)
@pytest.mark.parametrize("name", VALUES)
def test_a_key_gives_one_node(db, name):
    value = VALUES[name]()
    label = next(LABELS)
    rows = [{"at": value}]
    db.query(f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.at IS UNIQUE")
    ends = {"start": (label, "at"), "end": (label, "at")}
    db.import_relationships(rows, "TO", **ends, missing_nodes="create")
    db.query(f"MERGE (:{label} {{at: $at}})", at=value)
    db.import_nodes(rows, label, key="at")
    db.import_relationships(rows, "TO", **ends)
    db.refresh_nodes(rows, label, key="at")
    found = db.query(f"MATCH (n:{label}) RETURN toString(n.at), COUNT {{ (n)-->() }}")
    assert list(map(tuple, found)) == [(as_parameter(db, value), 1)]


@pytest.mark.parametrize("zone", [BERLIN, ZoneInfo("Europe/Berlin"), "UTC", "+01:00"], ids=repr)
def test_a_typed_column(db, zone):
    label = next(LABELS)
    column = pd.to_datetime(["1880-07-01", "2024-07-01"], utc=True).tz_convert(zone)
    db.import_nodes(pd.DataFrame({"at": column}), label)
    stored = db.query(f"MATCH (n:{label}) RETURN toString(n.at) ORDER BY n.at")
    assert [text for (text,) in stored] == [as_parameter(db, value) for value in column]


@pytest.mark.parametrize("name", [name for name in VALUES if name != "by other rules"])
def test_a_function_returns_what_a_parameter_becomes(db, name):
    value = VALUES[name]()
    db.register(lambda: [value], name="made")
    assert db.query("RETURN toString(made()[0])").single()[0] == as_parameter(db, value)
