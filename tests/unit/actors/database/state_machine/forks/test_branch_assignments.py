"""The record of what commits have asked for, and the journal in which a branch keeps it."""

import numpy as np
import pytest
from msgspec import msgpack

from rayft.actors.database.past.branch_assignments import BranchAssignments
from rayft.actors.database.past.past import assignments_number
from rayft.actors.database.past.version_store import VersionStore
from rayft.graph.branches.assignments import Assignments, Column
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.read_dependencies import replaced_properties
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode

BRANCH = 7


def entry(*read_dependencies):
    """The write sets of a log entry with these read dependencies."""
    assigned = Assignments()
    assigned.add_read_dependencies(read_dependencies)
    return [encode(WriteSet(confirmed=assigned.encode()))]


class DamagedRoot:
    def open(self, lend=None):
        raise CorruptionError("a block is damaged")


def test_a_replacement_does_not_claim_a_hidden_value_that_it_has_left():
    nodes = WriteSet()
    for id, properties in enumerate([{}, {"secret": 1}, {}]):
        nodes.create_node(id, (), properties)
    root = Root.empty()
    root.apply(nodes)
    assigned = Assignments()
    assigned.add_read_dependencies([replaced_properties(True, np.array([0, 1]))])
    found = assigned.in_column(root, np.arange(3), Column(True, "property", "secret"))
    assert found.tolist() == [True, False, False]


def test_an_ordinary_record_has_only_the_fields_that_the_last_release_reads():
    assert len(msgpack.decode(Assignments().encode())) == 5


def test_a_record_has_what_was_saved_and_what_came_since():
    branches = BranchAssignments(VersionStore())
    branches.begin(BRANCH, unknown_until="rayft:v1:5")
    for name in "ab":
        branches.save()
        branches.add(entry(name) + entry("of another branch"), [BRANCH, BRANCH + 1])
    record = branches.read(BRANCH)
    assert (record.rules, record.unknown_until) == ({"a", "b"}, {"rayft:v1:5"})
    assert branches.read(BRANCH + 1) is None


@pytest.mark.parametrize("is_saved", [False, True])
def test_a_damaged_record_is_unknown_and_not_partial(is_saved):
    version_store = VersionStore()
    version_store.put(assignments_number(BRANCH), DamagedRoot())
    branches = BranchAssignments(version_store)
    branches.add(entry("a"), [BRANCH])
    if is_saved:
        branches.save()
    assert branches.read(BRANCH) is None
