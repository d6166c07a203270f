"""A numbering gives the positions of ids, in memory that does not depend on their values."""

import numpy as np
import pytest

from rayft.graph.storage.base.numbering import Numbering

SETS = {
    "empty": np.arange(0),
    "from zero": np.arange(100),
    "close and high": np.arange(0, 300, 3) + 2**47,
    "strided": np.arange(5_000) << 20,
    "random": np.unique(np.random.default_rng(1).integers(0, 2**48, 5_000)),
    "old and new": np.concatenate([np.arange(2_000) * 1_001, np.arange(9_000) + 2**41]),
}


@pytest.mark.parametrize("ids", SETS.values(), ids=SETS)
def test_a_numbering_finds_its_ids_and_no_others(ids):
    numbering, known = Numbering(ids), {id: place for place, id in enumerate(ids.tolist())}
    asked = np.concatenate([ids[::-1], ids + 1, ids - 1, [-1, 0, 2**63 - 1, -(2**63)]])
    assert numbering[asked].tolist() == [known.get(id, -1) for id in asked.tolist()]
    assert numbering.size_bytes <= 32 * len(ids) + 2**16
