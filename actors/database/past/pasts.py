"""Holds the time-travel histories (``past.py``) of all databases of a server.

It begins and erases histories, saves the changed ones with each checkpoint, and keeps a small cache
of the past states that queries have rebuilt.

A history is *damaged* if it could not be loaded, and *lost* once it has been given up. A
``ReplayPlan`` (``states.py``) is the recipe from which a state can be rebuilt.
"""

import threading
from collections.abc import Callable, Iterable, Mapping
from itertools import islice
from typing import Final

from msgspec import structs

from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.actors.database.databases.positions import PastPosition
from rayft.actors.database.past.branch_assignments import BranchAssignments
from rayft.actors.database.past.journal import Mark
from rayft.actors.database.past.old_data import OldData
from rayft.actors.database.past.past import Past, database_of, retained
from rayft.actors.database.past.states import END_OF_TIME, PastState, ReplayPlan
from rayft.actors.database.past.version_store import FIRST_NUMBER, VersionStore
from rayft.actors.database.storage.damage import DamageError
from rayft.actors.database.storage.roots import Roots
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.store import Root

# The size of the cache of built states. Each holds the changes of up to one period in memory.
BUILT_STATES_MAX: Final = 4
_CACHING: Final = threading.Lock()  # held while such a cache is replaced


class Pasts:
    """The time-travel history of each database that keeps one, keyed by database number.

    It belongs to the state machine's thread. Any thread may call ``get`` and ``build``.
    """

    def __init__(self, old_data: OldData) -> None:
        self._old_data = old_data
        self.version_store = VersionStore()
        self.branches = BranchAssignments(self.version_store)
        self.damaged: set[int] = set()  # the databases whose histories could not be loaded
        self.lost: set[int] = set()  # the databases whose damaged histories were given up
        self._by_number: dict[int, Past] = {}
        self._unsaved: dict[Past, None] = {}  # an ordered set
        # The LRU cache of rebuilt states, newest last. A value says whether the state was used
        # since the last ``drop_unused``. It is never changed in place.
        self._built: dict[PastState, bool] = {}

    def __bool__(self) -> bool:
        return bool(self._by_number)

    def get(self, number: int) -> Past | None:
        return self._by_number.get(number)

    def to_change(self, number: int) -> Past | None:
        """Like ``get``, but also mark the history as changed, for the next checkpoint."""
        if (past := self._by_number.get(number)) is not None:
            self._unsaved[past] = None
        return past

    def in_turn(self, count: int) -> list[Past]:
        """Return up to ``count`` histories, round-robin across calls."""
        chosen = list(islice(self._by_number.values(), count))
        # Rotate by building a new dictionary, so that other threads never miss an entry.
        if len(chosen) < len(self._by_number):
            self._by_number = dict(islice(self._by_number.items(), count, None)) | self._by_number
        return chosen

    def begin(
        self,
        number: int,
        index: int,
        time_ms: int,
        root: Root,
        *,
        with_triggers: bool,
        authors: bytes = b"",
    ) -> None:
        """Start a database's history at ``root``. Any earlier history must have been erased."""
        past = Past(number, self.version_store)
        past.restart(index, time_ms, root, with_triggers=with_triggers, authors=authors)
        self._by_number[number], self._unsaved[past] = past, None

    def end(self, number: int) -> None:
        """Erase a database's history, if it has one."""
        self.lost.discard(number)
        if number in self.damaged:
            self.branches.replace(number, None)
            self.damaged.remove(number)
            for root in self.version_store.stored:
                if root <= FIRST_NUMBER and database_of(root) == number:
                    self.version_store.remove(root)
        if (past := self._by_number.pop(number, None)) is not None:
            past.drop()
            self._unsaved.pop(past, None)
            self._evict(past)

    def note_old_zones(self, number: int, until: int, rules: Mapping[str, bytes]) -> None:
        """Record up to which index a history has date-times without offsets, and their rules."""
        if (past := self.to_change(number)) is not None:
            past.old_until = until
            past.zone_rules = {**rules, **past.zone_rules}
            past.doubts = {}
            self._evict(past)

    def mark_read_dependencies_unrecorded(self) -> None:
        """Record in all histories that no commit so far has named its read dependencies."""
        for past in self._by_number.values():
            past.unrecorded_until = past.latest.log_index
            self._unsaved[past] = None

    def note_clock_step(self, time_ms: int, step_ms: int) -> None:
        """Record in all histories that a step has brought the leader's clock to ``time_ms``."""
        for past in self._by_number.values():
            past.note_clock_step(time_ms, step_ms)
            self._unsaved[past] = None

    def give_up_damaged(self, written: Iterable[int]) -> None:
        """Erase the damaged histories of the databases ``written``, before a checkpoint.

        They have missed those writes, so they would give wrong states if their blocks came back.
        """
        for number in self.damaged.intersection(written):
            self.end(number)
            self.lost.add(number)

    def load(self, number: int, roots: Roots) -> Past | None:
        """Load a database's history from ``roots``, if it is there. Raises ``CorruptionError``."""
        version_store = VersionStore()
        version_store.restore(roots, {})
        if not (past := Past(number, version_store)).load():
            return None
        past.move_to(self.version_store)
        self._by_number[number], self._unsaved[past] = past, None
        return past

    def take_over(self, number: int, others: Pasts) -> None:
        """Move a database's history here from ``others``, replacing the current one."""
        self.end(number)
        self.lost |= others.lost & {number}
        self.branches.replace(number, others.branches.read(number))
        if (past := others._by_number.pop(number, None)) is not None:
            past.move_to(self.version_store)
            self._by_number[number], self._unsaved[past] = past, None

    # ----------------------------------------------------------------- states

    def find(
        self, past: Past, position: PastPosition, present: Root, index: int
    ) -> PastState | ReplayPlan:
        """Return the state at ``position`` if current or cached, or else a ``ReplayPlan`` for it.

        ``present`` is the current graph, as of the log index ``index``.
        """
        if position.includes(*past.latest[:2]):
            fork = retained(present, with_triggers=past.periods[-1].has_triggers)
            return PastState(past, fork, past.latest, Mark(index + 1, END_OF_TIME))
        state_or_plan = self._cached_or_recipe(past, position, present)
        assert state_or_plan is not None, "a period has its root until it is forgotten"
        return state_or_plan

    def build(
        self, past: Past, position: PastPosition, present: Root, check: Callable[[], None]
    ) -> PastState | None:
        """Return the state at ``position``, or None if it has been forgotten meanwhile.

        It is built in the caller's thread, unless it is cached. ``check`` may raise.
        """
        state_or_plan = self._cached_or_recipe(past, position, present)
        if not isinstance(state_or_plan, ReplayPlan):
            return state_or_plan
        state = state_or_plan.build(check)
        if state.start.log_index < state.end.log_index:  # else it is the newest, and has no end
            self.remember(state)
            return state
        return structs.replace(state, end=Mark(state.start.log_index + 1, END_OF_TIME))

    def _cached_or_recipe(
        self, past: Past, position: PastPosition, present: Root
    ) -> PastState | ReplayPlan | None:
        """Return the cached state at ``position`` or a plan to build it; None if it is gone."""
        if (place := past.period_at(position)) is None:
            return None
        period, end = place
        root = past.roots_of(period)[0]
        start = period.start
        for state in self._built:
            if state.past is past and state.is_at(position):
                self.remember(state)
                return state
            # A cached state between the snapshot and the position shortens the replay.
            if state.past is past and state.start > start and position.includes(*state.start[:2]):
                root = state.root
                start = state.start
        journal = past.journal_of(period)
        if root is None or period.serial < past.periods[0].serial:
            return None
        return ReplayPlan(
            past,
            position,
            root,
            start,
            journal,
            end,
            present,
            period.shift,
            self._old_data.past_correction(
                past, start.log_index, is_retained=start is period.start
            ),
        )

    def root_at(self, record: DatabaseRecord, index: int, present: Root) -> Root:
        """Build a database's graph as of a log index, for a logged reset or branch.

        Raises ``GraphError`` if the history is damaged or does not reach back that far.
        """
        if record.number in self.damaged | self.lost:
            raise DamageError(f"the past of the database '{record.name}' is damaged")
        past = self.get(record.number)
        if past is None or index < past.oldest.log_index:
            raise GraphError(
                f"a reset or a branch in the log needs the database '{record.name}' as it was at "
                f"log index {index}, which is earlier than the state that was loaded. Replay the "
                "log from an older backup"
            )
        state_or_plan = self.find(past, PastPosition.at_index(index), present, index)
        return (
            state_or_plan.build() if isinstance(state_or_plan, ReplayPlan) else state_or_plan
        ).root.fork()

    def remember(self, state: PastState) -> None:
        """Cache a rebuilt state. If the cache is full, evict the least recently used one."""
        with _CACHING:
            if self.get(state.past.number) is state.past:
                others = [pair for pair in self._built.items() if pair[0] is not state]
                self._built = dict([*others, (state, True)][-BUILT_STATES_MAX:])

    def _evict(self, past: Past) -> None:
        """Remove all cached states of one history."""
        with _CACHING:
            self._built = {state: used for state, used in self._built.items() if state.past != past}

    def drop_unused(self) -> None:
        """Evict the cached states that were not used since the last call."""
        with _CACHING:
            self._built = {state: False for state, used in self._built.items() if used}

    # ----------------------------------------------------------------- checkpoints

    def save(self) -> None:
        """Store all changed histories in the ``VersionStore``, for the next checkpoint."""
        for past in self._unsaved:
            past.save()
        self._unsaved.clear()

    def restore(self, records: Iterable[DatabaseRecord], lost: Iterable[int] = ()) -> None:
        """Load these databases' histories, once the version store is restored from a checkpoint."""
        found, self.damaged, self.lost = {}, set(), set(lost)
        for past in (
            Past(record.number, self.version_store) for record in records if record.past_seconds
        ):
            try:
                if past.load():
                    found[past.number] = past
            except CorruptionError:
                self.damaged.add(past.number)
        self._by_number = found
        self._unsaved = {}
        self._built = {}
        self.branches.forget_unsaved()
