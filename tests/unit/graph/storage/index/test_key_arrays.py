"""Keys and hashes that are made for a whole column equal those of single values."""

import random
from bisect import bisect_left
from zlib import crc32

import numpy as np
import pytest

import rayft
from rayft.graph.storage.cells.hashes import utf8_hashes
from rayft.graph.storage.index.runs import entry_of, places_of_sorted
from rayft.graph.storage.index.sort_keys import key_array, sort_key
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.values.arrow_texts import ArrowTexts, from_strings, text_buffers
from rayft.graph.values.vector import Vector


def drawn_texts(count, chars_max, prefix=""):
    rng = random.Random(chars_max)
    sizes = (rng.randint(0, chars_max) for _ in range(count))
    return [prefix + "".join(rng.choices("ab\0\1é\U0010ffff", k=size)) for size in sizes]


@pytest.mark.parametrize("count", [0, 3, 600])
@pytest.mark.parametrize("chars_max", [0, 3, 90])
def test_hashes_are_crcs(count, chars_max):
    texts = drawn_texts(count, chars_max)
    offsets, data = text_buffers(from_strings(texts))
    found = utf8_hashes(data, offsets[:-1], offsets[1:]).tolist()
    assert found == [crc32(text.encode()) << 32 for text in texts]


@pytest.mark.parametrize("chars_max", [0, 1, 13])
def test_an_array_has_the_keys_of_its_strings(chars_max):
    texts = drawn_texts(100, chars_max)
    column = ArrowTexts.of_array(from_strings(texts))
    assert key_array([column.slice(3, 90)]).tolist() == list(map(sort_key, texts[3:90]))
    assert key_array([column.with_nulls(np.arange(100) > 0)]) is None


@pytest.mark.parametrize("prefix", ["", "a", "https://example.org/"])
@pytest.mark.parametrize(("held_chars", "wanted_chars"), [(1, 1), (2, 8), (8, 2), (8, 8)])
@pytest.mark.parametrize("wanted_prefix", ["", "b"])
def test_sorted_probes_get_their_places(prefix, held_chars, wanted_chars, wanted_prefix):
    def entries(texts, first):
        return sorted(entry_of(sort_key(text), n) for n, text in enumerate(texts, first))

    held = entries(drawn_texts(900, held_chars, prefix), 0)
    wanted = entries(drawn_texts(300, wanted_chars, prefix + wanted_prefix), 450)
    places = places_of_sorted(np.array(held), np.array(wanted))
    assert places.tolist() == [bisect_left(held, one) for one in wanted]


@pytest.mark.parametrize("longest", [9, 54, 55])
def test_a_large_batch_cannot_repeat_a_key(longest):
    keys = [f"k{n * 7919 % 6000}" for n in range(5999)] + ["k" * longest]

    def create(some):
        changes = WriteSet()
        changes.create_nodes(np.arange(len(some)), ("A",), {"id": Vector.from_values(some)})
        db.query("CALL rayft.import.create($rows)", rows=encode(changes))

    with rayft.open() as db:
        db.query("CREATE CONSTRAINT FOR (n:A) REQUIRE n.id IS UNIQUE")
        create(keys[2000:4000])
        create(keys[4000:])
        for repeated in (keys[0], keys[3000], keys[-1]):
            with pytest.raises(rayft.QueryError, match=f"already exists .* = '{repeated}'"):
                create([*keys[:2000], repeated])
        lookup = "UNWIND $keys AS key MATCH (n:A {id: key}) RETURN collect(n.id)"
        assert db.query(lookup, keys=keys[2000:]).single()[0] == keys[2000:]
