"""Whatever the replicated state holds is in a part, which says what it means for the promises.

A new field fails here until it is in ``PARTS``, or in a table below with the reason why it is not.
"""

from dataclasses import fields

import pytest
from msgspec import structs

from rayft.actors.database.databases.directory import FIRST
from rayft.actors.database.execution.state_parts import PARTS, DatabaseState
from rayft.actors.database.state_machine.replica import Replica
from rayft.graph.storage.reading.state import RootState
from rayft.graph.storage.store import Root
from rayft.graph.storage.triggers import (
    Define,
    Dequeue,
    Enqueue,
    Fail,
    Firing,
    TriggerChange,
    TriggerDefinition,
)
from rayft.graph.storage.write_set import WriteSet

# The fields that are no part of one database's state, by the reason.
OTHERS = {
    "a number or a name": """
        next_node_id next_relationship_id database cluster_id applied_index applied_term format
        newest_format version exchange_count restored_count leading_term soft_state gathers_until
        epoch is_checked time_ms command_after _last_compared _restored_at _written_at
        _dropped_count last_write_index""",
    "of a write that is under way": """
        dangling has_duplicates pending staged restore_parts digest_command
        _fragments _gathered _led
        _first_entry
        _applying""",
    "of a move, whose database counts in the group that holds it": "arrivals transit",
    "of open transactions, or kept for a second for them": "replaced_views",
    "a function that hears of each entry, and keeps states only for running reads": "_listener",
    "it changes the graph": "steps merged restores_relationships",
    "ids and names without values, which only the past's record of the entry keeps": "confirmed",
    "it changes the captured changes": "capture log_settings",
    "of the whole cluster, with limits of its own and no property values": """
        membership outcomes functions users archived standby jobs directory""",
    "it holds or lists databases": """
        databases system stored unsaved suspended damage_error open branched uncompacted uncompared
        unswept upgrade old_data _by_number _by_name""",
}
STATE = {
    "a root": RootState.__slots__,
    "a write set": [field.name for field in fields(WriteSet) if field.compare],
    "a replica": list(vars(Replica())),
    "the databases": list(vars(Replica().databases)),
}
IN_PARTS = {name for part in PARTS for name in part.fields}


@pytest.mark.parametrize("holder", STATE)
def test_each_field_is_in_a_part(holder: str) -> None:
    assert set(STATE[holder]) - IN_PARTS - set(" ".join(OTHERS.values()).split()) == set()


def test_each_field_of_a_part_exists() -> None:
    assert IN_PARTS.issubset(name for names in STATE.values() for name in names)


def test_an_empty_database_has_no_size_no_deleted_value_and_nothing_stuck() -> None:
    state = DatabaseState(FIRST, Root.empty())
    for part in PARTS:
        assert (part.size_bytes(state), *part.holders(state), *part.stuck(state)) == (0,), part.name


def test_a_run_that_fails_during_an_erasure_is_named_by_its_error() -> None:
    def state(*changes: TriggerChange) -> DatabaseState:
        root = Root.empty()
        root.triggers = root.triggers.changed(
            [Define("t", TriggerDefinition("RETURN 1")), *changes]
        )
        return DatabaseState(FIRST, root)

    waits, ran = Enqueue("t", Firing(b"a secret")), Dequeue("t", 0)
    holders = [holder for part in PARTS for holder in part.holders(state(waits))]
    for later, expected in (
        (state(waits), ["BACKLOG."]),
        (state(waits, ran), []),
        (state(waits, Fail("t", "a secret"), ran), ["ERRORS."]),
    ):
        assert [one.remedy.split()[-1] for one in holders if one.remains(later)] == expected


def test_a_standby_advises_its_writes_for_the_source() -> None:
    root = Root.empty()
    root.changes = structs.replace(root.changes, mode="DIFF", following="main:7687")
    changes = [Define("t", TriggerDefinition("RETURN 1")), Enqueue("t", Firing(b"a secret"))]
    root.triggers = root.triggers.changed(changes)
    remedies = [one.remedy for part in PARTS for one in part.holders(DatabaseState(FIRST, root))]
    assert len(remedies) == 3 and all(" at main:7687" in remedy for remedy in remedies)
    assert "ALTER DATABASE" not in " ".join(remedies)
