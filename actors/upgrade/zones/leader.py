"""The leader's part in giving offsets to the date-times that releases up to 0.9.0 have stored.

The first entry fixes the rules: those of the leader, for all zones, so that no graph need be read
for it. From then on, every server reads old values by these rules, whichever it has installed. The
leader then goes through each graph in ``Upgrade.unmigrated``, and logs its date-times with named
zones as it reads them, a few thousand in an entry. That changes nothing in the leader's graph, so
it needs no locks, meets no conflict, fires no trigger and is not captured. A graph's last entry has
the rules by which its past and its captured changes are read from then on. A new leader begins the
unfinished graph again.

The leader calls ``ZoneMigration.step`` repeatedly. ``_migrate`` is a generator that does one
graph's work, and each ``step`` advances it once. The *rules* are the time zone files that give a
zone's offsets. A database's *head* is its newest graph, and its *past* is its history for time
travel.
"""

from collections.abc import Callable, Iterator
from itertools import islice

from rayft.actors.base.confinement import MACHINE, any_thread, confined_to
from rayft.actors.base.logs import log
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.past.journal import journal_in
from rayft.actors.database.state_machine.commit.writer import Writer
from rayft.actors.database.state_machine.log_commands import (
    ZoneRulesFixed,
    ZonesMigrated,
    ZonesRestated,
    encode,
)
from rayft.actors.database.storage.roots import opened
from rayft.actors.upgrade.state import Upgrade
from rayft.actors.upgrade.zones.entries import give_rules
from rayft.actors.upgrade.zones.values import (
    FixedRules,
    has_objects,
    object_pages,
    restatement,
    settling_steps,
)
from rayft.graph.branches.root_sharing import unfilled_index
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage import write_set_codec
from rayft.graph.storage.base.zone_codec import installed_rules, old_zone_names
from rayft.graph.storage.cdc.change_log import ChangeLog
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet

# The number of graphs that one step looks at, to finish those without date-times in one entry.
_GRAPHS_AT_ONCE = 32
# A graph that is damaged, or has a zone that the leader lacks, is tried again after this time.
_RETRY_SECONDS = 600.0


@confined_to(MACHINE)
class ZoneMigration:
    """Migrates graphs in short steps, during one term of a leader.

    ``take_lead`` prepares a database for a leader's writes.
    """

    def __init__(
        self,
        databases: Databases,
        upgrade: Upgrade,
        writer: Writer,
        take_lead: Callable[[ServerDatabase], None],
    ) -> None:
        self._databases = databases
        self._upgrade = upgrade
        self._take_lead = take_lead
        self._writer = writer
        self._database: ServerDatabase | None = None  # the graph whose ``_steps`` are under way
        self._steps: Iterator[bool] = iter(())
        self._exchanged_version = 0  # shows if a restore or the like has replaced that graph
        self._done_ids = 0  # how many ids of ``_database`` have been gone through
        self._all_ids = 0
        self._retry_at: dict[int, float] = {}  # by graph number, after a failure
        self._troubles: dict[int, str] = {}  # by graph number, why its migration is stuck

    @any_thread
    def stuck(self) -> list[str]:
        """Describe the migrations that cannot go on."""
        waiting = self._upgrade.unmigrated
        return [text for number, text in list(self._troubles.items()) if number in waiting]

    @any_thread
    def progress(self) -> str:
        """Say how far the migration is; empty if no graph with date-times is being migrated."""
        if (database := self._database) is None:
            return ""
        percent = min(100 * self._done_ids // max(self._all_ids, 1), 99)
        text = f"the date-times of an earlier release in {database.name} are {percent} % migrated"
        waiting = sum(number >= 0 for number in list(self._upgrade.unmigrated))
        return f"{text} (databases and branches to go: {waiting})"

    def step(self, now: float) -> bool:
        """Propose at most one entry, and return whether anything was done.

        All commands that were proposed before must be settled.
        """
        if self._propose_rules():
            return True
        database = self._database
        if database is None:
            return self._begin(now)
        is_replaced = database.exchanged_version != self._exchanged_version
        if is_replaced or not self._is_ready(database, now):
            self._database = None
            return True
        # A long write's fork would become the head, and lack this step.
        if self._writer.long_writes.of(database):
            return False
        database.used_at = now
        try:
            return next(self._steps)
        except StopIteration:
            self._troubles.pop(database.record.number, None)
        except GraphError as error:
            self._retry_at[database.record.number] = now + _RETRY_SECONDS
            self._record_trouble(database, error.message)
        self._database = None
        return True

    def _propose_rules(self) -> bool:
        """Propose the installed rules for the graphs that have none, if there are any."""
        waiting = self._upgrade.unmigrated
        fixed = self._upgrade.fixed_rules
        if len(fixed) >= len(waiting):
            return False
        graphs = tuple(sorted(waiting.keys() - fixed.keys()))
        self._writer.propose(encode(ZoneRulesFixed(graphs, FixedRules.installed().packed)))
        return True

    def _is_ready(self, database: ServerDatabase, now: float) -> bool:
        """Whether a graph can be written now, and is not waiting to be tried again."""
        number = database.record.number
        # The base of the branch n has the negative number ~n. Its owner is that branch.
        owner = self._databases.get(max(number, ~number))
        if owner is None or database.dropped or owner.is_frozen or database.is_suspended:
            return False
        return self._retry_at.get(number, now) <= now

    def _record_trouble(self, database: ServerDatabase, reason: str) -> None:
        text = f"in {database.name}, date-times of an earlier release wait for their offsets"
        self._troubles[database.record.number] = f"{text}: {reason}"

    def _begin(self, now: float) -> bool:
        """Start on the next graph that may have date-times, and finish those before it at once."""
        databases = self._databases
        waiting = filter(None, map(databases.get, self._upgrade.unmigrated))
        without_date_times = []
        for database in islice((d for d in waiting if self._is_ready(d, now)), _GRAPHS_AT_ONCE):
            if self._may_have_date_times(database):
                self._done_ids = 0
                self._database = database
                self._exchanged_version = database.exchanged_version
                self._steps = self._migrate(database)
                break
            without_date_times.append(database.record.number)
        if without_date_times:
            self._writer.propose(encode(ZonesMigrated({}, tuple(without_date_times))))
        return bool(without_date_times) or self._database is not None

    def _may_have_date_times(self, database: ServerDatabase) -> bool:
        try:
            root = database.recent_root()
        except CorruptionError:
            return True
        has_history = root.changes.size or database.record.past_seconds
        return has_objects(root) or bool(has_history or root.triggers.by_name)

    def _migrate(self, database: ServerDatabase) -> Iterator[bool]:
        """Take one step for each item, which says whether the step could be taken."""
        node_ids = database.head.next_node_id
        self._all_ids = node_ids + database.head.next_relationship_id
        # First check the indexes whose keys may come from other rules.
        for _ in settling_steps(database.head.fork()):
            yield True
        # Then log all nodes' and relationships' date-times, a range of ids at a time.
        for of_nodes in (True, False):
            start: int | None = 0
            while start is not None:
                self._done_ids = start if of_nodes else node_ids + start
                step = restatement(database.head, start, of_nodes=of_nodes)
                write_set = step.write_set
                if unknown := step.unknown_zones:
                    raise GraphError(f"the leader lacks the zone {min(unknown)} (upgrade pytz)")
                applied_count = self._upgrade.restated_count
                yield not write_set.steps or self._propose_restatement(database, write_set)
                # Go on only if the entry was applied. Otherwise the same range is proposed again.
                if not write_set.steps or self._upgrade.restated_count > applied_count:
                    start = step.next_id
        self._done_ids = self._all_ids
        # The history is not rewritten. Find the zones in it, and log their rules in the last entry.
        zone_names: set[str] = set()
        for data in self._history(database):
            zone_names |= old_zone_names(data)
            yield True
        rules = installed_rules(zone_names)
        if (fixed := self._upgrade.fixed_rules.get(database.record.number)) is not None:
            rules |= {name: fixed.rules[name] for name in sorted(zone_names) if name in fixed.rules}
        migrated = ZonesMigrated(rules, (database.record.number,), with_triggers=bool(rules))
        if rules:
            root = database.head.fork()
            give_rules(root, migrated)
            self._set_head(database, root)
        self._writer.propose(encode(migrated), written=[database] if rules else [])
        log.info("date-times have their offsets", database=database.name)

    def _propose_restatement(self, database: ServerDatabase, write_set: WriteSet) -> bool:
        """Propose a restatement, unless a server lacks room for it."""
        number = database.record.number
        encoded = write_set_codec.encode(write_set)
        try:
            self._writer.room.admit(database, write_set, len(encoded))
        except GraphError:
            self._record_trouble(database, "a server lacks memory or disk space")
            return False
        self._troubles.pop(number, None)
        written = []
        if number >= 0:  # nothing builds on the base of a branch, so it changes at the commit
            root = database.head.fork()
            root.apply(write_set)
            self._set_head(database, root)
            written.append(database)
        self._writer.propose(encode(ZonesRestated(number, encoded)), written=written)
        return True

    def _set_head(self, database: ServerDatabase, root: Root) -> None:
        self._take_lead(database)
        database.head = root
        # No earlier fork, of a transaction or of a merge, may become the head any more.
        database.missed = None
        self._databases.exchange_count += 1

    def _history(self, database: ServerDatabase) -> Iterator[bytes | memoryview]:
        """Yield the encoded values of a graph's captured changes, triggers and past."""
        yield from _encoded_changes(database.head.changes)
        yield from database.head.triggers.parts()
        if (past := self._databases.pasts.get(database.record.number)) is None:
            return
        seen: set[bytes] = set()
        for period in past.periods:
            yield from _encoded_changes(journal_in(past.journal_of(period)))
            if (stored := past.roots_of(period)[0]) is None:
                continue
            root = opened(stored, unfilled_index)
            yield from root.triggers.parts()
            for page in object_pages(root):
                if page.block.name not in seen:
                    seen.add(page.block.name)
                    yield page.block.read()


def _encoded_changes(changes: ChangeLog) -> Iterator[bytes]:
    for segment in changes.segments:
        yield b"".join(segment.transactions())
    yield b"".join(changes.newest)
