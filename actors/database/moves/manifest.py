"""The description of a database that moves from one Raft group to another.

The database's data is copied as blocks. The manifest has all else that the target group needs to
take the database over (``DESIGN.md``).
"""

from msgspec import Struct, structs

from rayft.actors.database.databases.directory import SEPARATOR, DatabaseRecord


class MoveManifest(Struct, frozen=True):
    """Describes a database that is frozen for a move, as of ``index`` in its old group's log."""

    index: int
    records: tuple[DatabaseRecord, ...]  # the database's record, followed by its branches'
    branch_ids: tuple[int, int]  # see ``ServerDatabase.branch_ids``
    backlogged: tuple[int, ...]  # the numbers of the databases with trigger backlogs
    keys: dict[bytes, bool]  # whether each idempotency key was committed, the oldest first
    has_all_keys: bool
    # The top block of each graph, branch base and time-travel snapshot, keyed by its number in a
    # checkpoint.
    tops: dict[int, bytes] = {}

    def records_with(self, shared: DatabaseRecord) -> list[DatabaseRecord]:
        """The records for the target group to store.

        Names and settings come from ``shared``, the target's own record of the database, which may
        be newer.
        """
        own, *branches = self.records
        records = [shared.with_graph_fields_of(own)]
        for branch in branches:
            name = f"{shared.name}{SEPARATOR}{branch.name.partition(SEPARATOR)[2]}"
            records.append(structs.replace(branch, name=name, parent_names=shared.names))
        return records
