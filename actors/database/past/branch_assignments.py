"""Records which values the commits of a branch have set, for the history of its parent.

A diff does not show a commit that has changed nothing, but a revert in the parent must keep what it
has asked for. So each log entry for a branch names those cells, if the parent keeps its past, and
every server collects them. Each checkpoint appends the new ones to a journal of the branch.

A branch has a record here only if that is complete. It need not reach back before the parent's
past, because no earlier commit can be reverted.

For example, a branch runs ``SET n.x = 1`` where ``x`` is 1 already, and is merged. If the parent
then reverts the earlier commit that set ``x``, the value must stay. A *cell* is one property or
label of one entity, and a branch's *record* is the ``Assignments`` object with its cells.
"""

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from rayft._lazy_modules import LazyModule
from rayft.actors.database.past.journal import as_root, in_memory, journal_in
from rayft.actors.database.past.past import assignments_number
from rayft.actors.database.past.version_store import VersionStore
from rayft.actors.database.storage.roots import Roots, StoredRoot
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set_codec import CONFIRMED_PREFIX, decode

if TYPE_CHECKING:
    from rayft.graph.branches import assignments
    from rayft.graph.branches.assignments import Assignments
else:
    assignments = LazyModule("rayft.graph.branches.assignments")


class BranchAssignments:
    """The values that each branch has set, by branch number.

    Only the state machine's thread uses this object.
    """

    def __init__(self, version_store: VersionStore) -> None:
        self._version_store = version_store
        self._unsaved: dict[int, Assignments] = {}

    def __contains__(self, branch: int) -> bool:
        return branch in self._unsaved or self._journal(branch) is not None

    def _journal(self, branch: int) -> Root | StoredRoot | None:
        return self._version_store.get(assignments_number(branch))

    def begin(self, branch: int, *, unknown_until: str = "") -> None:
        """Give a branch an empty record. ``Assignments`` explains ``unknown_until``."""
        empty = assignments.Assignments()
        empty.unknown_until.update(filter(None, [unknown_until]))
        self.replace(branch, empty)

    def replace(self, branch: int, record: Assignments | None) -> None:
        """Set the whole record of a branch. None says that it is unknown, or no longer needed."""
        self._unsaved.pop(branch, None)
        if self._journal(branch) is not None:
            self._version_store.remove(assignments_number(branch))
        if record is not None:
            self._unsaved[branch] = record

    def add(self, write_sets: Sequence[bytes], numbers: Iterable[int]) -> None:
        """Take the write sets of a committed log entry, each with the number of its database."""
        for encoded, number in zip(write_sets, numbers, strict=False):
            if encoded.startswith(CONFIRMED_PREFIX) and number in self:
                if number not in self._unsaved:
                    self._unsaved[number] = assignments.Assignments()
                self._unsaved[number].add(decode(encoded))

    def read(self, branch: int) -> Assignments | None:
        """A copy of a branch's record; None if it is unknown or damaged."""
        journal = self._journal(branch)
        record = None if journal is None else _decoded(journal)
        if journal is None and branch in self._unsaved:
            record = assignments.Assignments()
        if record is not None and branch in self._unsaved:
            record.extend(self._unsaved[branch])
        return record

    def forget_unsaved(self) -> None:
        """Forget all that is only in memory."""
        self._unsaved.clear()

    def save(self) -> None:
        """Append what is only in memory to the journals in the version store, for a checkpoint."""
        for branch, new in self._unsaved.items():
            number = assignments_number(branch)
            try:
                journal = in_memory(journal_in(self._journal(branch)))
            except CorruptionError:
                self._version_store.remove(number)
            else:
                self._version_store.put(number, as_root(journal.appended(new.encode())))
        self._unsaved.clear()

    def saved_roots(self, branch: int) -> Roots:
        """Save all records, and return the graph that holds a branch's, keyed by its number."""
        self.save()
        journal = self._journal(branch)
        return {} if journal is None else {assignments_number(branch): journal}

    def load(self, branch: int, roots: Roots) -> None:
        """Take a branch's record from what ``saved_roots`` has returned in another group."""
        journal = roots.get(assignments_number(branch))
        self.replace(branch, None if journal is None else _decoded(journal))


def _decoded(journal: Root | StoredRoot) -> Assignments | None:
    """The record in a journal; None if it is damaged."""
    record = assignments.Assignments()
    try:
        for _, encoded in journal_in(journal).transactions(0):
            record.add_encoded(encoded)
    except CorruptionError:
        return None
    return record
