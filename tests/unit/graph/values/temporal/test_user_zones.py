"""A function may treat a stored date-time as the one that a driver has sent."""

from copy import deepcopy
from datetime import datetime, timedelta

import pytest
import pytz
from neo4j.time import DateTime

from rayft.graph.library.procedures.user_functions import cypher_value, python_value
from rayft.graph.storage.base.value_codec import decode_value, encode_value
from rayft.graph.storage.store import Root
from rayft.graph.values.temporal.values import temporal_text

BERLIN = pytz.timezone("Europe/Berlin")
DAY = timedelta(days=1)
# Before a change of the clocks, in summer, and in both passes of the repeated hour.
SENT = [
    DateTime.from_native(BERLIN.fromutc(datetime(2021, month, day, hour, 30)))
    for month, day, hour in ((3, 27, 8), (7, 1, 8), (10, 31, 0), (10, 31, 1))
]
FUNCTIONS = [
    lambda at, _: at,
    lambda at, _: deepcopy(at.to_native()),
    lambda at, _: [at.tzinfo.zone, str(at.tzinfo)],
    lambda at, _: at.tzinfo.localize(datetime(2021, 8, 1)),
    lambda at, _: at.tzinfo.normalize(at + DAY),
    lambda at, _: BERLIN.normalize(at.to_native() + DAY),
    lambda at, other: other.to_native() - at.to_native(),
    lambda at, other: other.astimezone(at.tzinfo),
    lambda at, other: other.to_native().astimezone(at.tzinfo),
    lambda at, other: [at < other, at == other],
]


def received(*values: DateTime) -> list[DateTime]:
    return python_value(decode_value(encode_value(list(values))), Root.empty())


@pytest.mark.parametrize("function", FUNCTIONS)
def test_a_function_written_for_pytz(function):
    for at in SENT:
        for other in SENT:
            result = cypher_value("f", function(*received(at, other)))
            assert encode_value(result) == encode_value(cypher_value("f", function(at, other)))


def test_a_function_written_for_zoneinfo():
    (at,) = received(SENT[0])
    assert at.tzinfo.key == "Europe/Berlin"
    assert temporal_text(cypher_value("f", at + DAY)) == "2021-03-28T09:30:00+02:00[Europe/Berlin]"
    second_pass = received(SENT[2])[0].to_native().replace(fold=1)
    assert temporal_text(cypher_value("f", second_pass)) == temporal_text(SENT[3])
