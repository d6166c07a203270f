"""Indexes that servers of an older version do not read are refused while one may run."""

from __future__ import annotations

import pytest

from rayft.actors.database.state_machine.commit.pipeline import check_format
from rayft.graph.errors import GraphError
from rayft.graph.storage.schema import IndexSpec
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import decode, encode


@pytest.mark.parametrize("kind", ["vector", "fulltext"])
def test_they_wait_for_the_format_of_the_log(kind: str) -> None:
    write_set = WriteSet()
    write_set.create_index(IndexSpec("A", ("e",), kind, "i", more_labels=("B",)))
    with pytest.raises(GraphError, match="a server of this cluster runs an older version") as error:
        check_format(write_set, 2)
    assert error.value.code == "Neo.TransientError.General.DatabaseUnavailable"
    check_format(write_set, 3)
    assert decode(encode(write_set)) == write_set
    plain = WriteSet()
    plain.create_index(IndexSpec("A", ("e",), name="p"))
    check_format(plain, 1)
    assert decode(encode(plain)) == plain
