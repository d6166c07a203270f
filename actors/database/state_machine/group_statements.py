"""Executes statements about Raft groups on the leader, and copies shared state between groups.

A cluster can spread its databases over several Raft groups. All groups need some of the first
group's state, such as the users. ``groups/DESIGN.md`` says how it reaches them.
"""

from collections import Counter
from typing import Protocol

from cachetools import FIFOCache
from msgspec import json

from rayft.actors.base.addresses import ServerLocation
from rayft.actors.base.confinement import MACHINE, any_thread, confined_to
from rayft.actors.database.databases.directory import DirectoryChange
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.groups.changes import (
    GiveUpGroup,
    GroupChange,
    GroupMembers,
    decide_giving_up,
    decide_group,
)
from rayft.actors.database.groups.copies import (
    SharedState,
    SharedStateDelta,
    adapted_delta,
    difference,
)
from rayft.actors.database.groups.status import GroupStatus
from rayft.actors.database.moves.queue import MoveChange, decide_moves
from rayft.actors.database.rpc import requests
from rayft.actors.database.state_machine.commit.entry import transaction_id
from rayft.actors.database.state_machine.host import Host
from rayft.actors.database.state_machine.log_commands import Command, DatabasesChanged, StateCopied
from rayft.actors.raft.membership import Membership
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError

# The number of versions kept for computing deltas. A group with an older one gets the whole state.
_STATES_KEPT = 8


class GroupState(Protocol):
    """The fields of a ``Replica`` that concern its group."""

    @property
    def shared(self) -> SharedState: ...

    @property
    def membership(self) -> bytes: ...


@confined_to(MACHINE)
class GroupSharing:
    """Executes requests about groups."""

    def __init__(self, state: GroupState, databases: Databases, host: Host) -> None:
        self._state = state
        self._databases = databases
        self._host = host
        # The shared states sent to other groups, by version.
        self._copied: FIFOCache[int, SharedState] = FIFOCache(_STATES_KEPT)
        self.refusal = ""  # if set, the reason why no group can be added

    @any_thread
    def status(self, *, with_counts: bool) -> GroupStatus:
        directory = self._databases.directory
        records = directory if with_counts else ()
        counts = Counter(record.group for record in records if not record.is_branch)
        return GroupStatus(directory.catalog, self._members(), dict(counts))

    def _members(self) -> GroupMembers:
        if not self._state.membership:  # no log entry lists the initial members
            return GroupMembers(dict.fromkeys(self._host.voters(), ""))
        found = Membership.decode(self._state.membership)
        addresses = {one.server_id: ServerLocation.of(one.address).address for one in found.members}
        return GroupMembers(addresses, found.witnesses, found.last_used_id)

    def copy_for(self, request: requests.ReadCopy) -> SharedStateDelta:
        """The changes to the shared state that another group lacks. Raises ``GraphError``."""
        state = self._state.shared
        known = self._copied.get(request.since)
        self._copied[state.directory.catalog.version] = state
        return difference(known, state, request.target)

    def decide(self, context: RequestContext) -> Command | None:
        """Build the log command for ChangeGroups or TakeCopy; None if it would change nothing."""
        request = context.request
        if self.refusal:
            raise GraphError(self.refusal, code=codes.UNSUPPORTED_COMMAND)
        if isinstance(request, requests.TakeCopy):
            copy = adapted_delta(SharedStateDelta.decode(request.copy), self._state.shared)
            return None if copy is None else StateCopied(copy, transaction_id(context))
        change = json.decode(
            context.request_as(requests.ChangeGroups).change,
            type=GroupChange | GiveUpGroup | MoveChange,
        )
        directory = self._databases.directory
        if isinstance(change, GiveUpGroup):
            return DatabasesChanged(decide_giving_up(change, directory), transaction_id(context))
        if isinstance(change, MoveChange):
            decided = decide_moves(change, directory)
            return None if decided is None else DatabasesChanged(decided, transaction_id(context))
        catalog = decide_group(change, directory, self._members(), self._host.server_id)
        if catalog == directory.catalog:
            return None
        return DatabasesChanged(DirectoryChange(catalog=catalog), transaction_id(context))
