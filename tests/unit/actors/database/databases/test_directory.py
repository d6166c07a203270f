"""The directory of databases under random statements, beside a plain model of its names."""

from contextlib import suppress
from random import Random

import pytest
from neo4j.time import Duration

from rayft.actors.database.databases import changes as c
from rayft.actors.database.databases.directory import DatabaseDirectory, DirectoryChange
from rayft.actors.database.databases.options import DatabaseOptions, read_options
from rayft.graph.errors import GraphError

NAMES = ["neo4j", "memgraph", "system", *(f"name{i}" for i in range(8))]


def random_change(rng: Random) -> c.Change:
    name, other, taken = rng.choice(NAMES), rng.choice(NAMES), rng.choice(list(c.IfTaken))
    return rng.choice(
        [
            c.CreateDatabase(name.upper(), taken),
            c.CreateDatabase(name, c.IfTaken.REPLACE),
            c.DropDatabase(name, with_aliases=rng.random() < 0.5),
            c.RenameDatabase(name, other),
            c.AlterDatabase(name, online=rng.random() < 0.5),
            c.CreateAlias(name, other, taken),
            c.AlterAlias(name, other),
            c.DropAlias(name),
        ]
    )


def test_names_stay_unique_numbers_are_never_used_again_and_old_values_stay() -> None:
    rng, directory, gone = Random(0), DatabaseDirectory(), set()
    for _ in range(2_000):
        before, encoded = directory, directory.encode()
        change = c.decode_change(c.encode_change(random_change(rng)))
        with suppress(GraphError):
            if decided := c.decide(change, directory, c.Circumstances("", 0, 6)):
                directory = directory.changed(DirectoryChange.decode(decided.encode()))
                gone.update(decided.dropped)
        names = [(name, record) for record in directory for name in record.names]
        numbers = [record.number for record in directory]
        assert len(dict(names)) == len(names) == directory.name_count
        assert [directory.named(name) for name in NAMES] == list(map(dict(names).get, NAMES))
        assert numbers == sorted(set(numbers) - gone) and len(numbers) <= 6
        assert directory.named("memgraph") is directory.default
        assert before.encode() == encoded
    assert directory.next_number - len(directory) == len(gone) > 128
    assert list(DatabaseDirectory.decode(directory.encode())) == list(directory)


@pytest.mark.parametrize(
    ("value", "size"),
    [("512m", 2**29), ("1.5 GiB", 3 * 2**29), ("64KB", 2**16), (10**6, 10**6), ("unlimited", 0)],
)
def test_sizes_are_read_as_people_write_them(value: object, size: int) -> None:
    assert read_options([("MemoryLimit", value)]) == DatabaseOptions(memory_bytes_max=size)


@pytest.mark.parametrize("value", [500, -1, True, "", "much", "1e9", [1], "9" * 18 + "TB"])
def test_what_is_no_size_is_refused(value: object) -> None:
    with pytest.raises(GraphError, match="at least 64KB"):
        read_options([("memoryLimit", value)])


@pytest.mark.parametrize(
    ("value", "seconds"),
    [("7 days", 604_800), ("1.5H", 5_400), (90, 90), (Duration(days=1, minutes=1), 86_460), (0, 0)],
)
def test_a_retention_is_read_as_people_write_it(value: object, seconds: int) -> None:
    assert read_options([("pastRetention", value)]) == DatabaseOptions(past_seconds=seconds)


@pytest.mark.parametrize("value", [-1, True, "", "1 month", "500 ms", "0.1 s", Duration(months=1)])
def test_what_is_no_retention_is_refused(value: object) -> None:
    with pytest.raises(GraphError, match="from one second to 100 years"):
        read_options([("pastRetention", value)])
