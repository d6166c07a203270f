"""A standby for all databases of a cluster: one ``Standby`` for each, which take turns.

Every few seconds the source's directory is read. A new database is created here and copied, and
settings and aliases are kept alike. No database is read-only or stopped here, since it could then
take no changes.

The source's address may come to belong to another cluster, such as an empty one in the place of a
lost one. So a copy is dropped or replaced only if this process has followed it at the cluster that
answers now. Otherwise it is kept, and named among the databases that are not followed.

An error of the default database, or of the only chosen one, ends the following. That of another
database is reported, and the database is tried again later.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final

import neo4j
from msgspec import structs
from neo4j.exceptions import Neo4jError

from rayft.actors.backup.remote_directory import (
    SET_FALLBACK,
    alias_statement,
    listed,
    read_directory,
    setting_statements,
)
from rayft.actors.backup.standby import (
    NotFollowing,
    Progress,
    Standby,
    cluster_id,
    is_transient,
    persistently,
)
from rayft.actors.databases.directory import (
    DEFAULT_DATABASE,
    SYSTEM_DATABASE,
    DatabaseRecord,
    Directory,
)
from rayft.bolt import status as codes

__all__ = ["StandbyCluster", "take_over"]

# The pause after a round in which nothing was behind.
POLL_SECONDS: Final = 0.25
# The pause between two readings of the directory, or ten times as long as a reading takes.
DIRECTORY_SECONDS: Final = 5.0
# After this time, a database that could not be followed is tried again.
AGAIN_SECONDS: Final = 30.0


class StandbyCluster:
    """Keeps the databases of one cluster up to date with those of another.

    Args:
        source: a driver for the cluster that is followed, at ``address``.
        target: a driver for the one that follows.
        only: the one database to follow; empty for all.
    """

    def __init__(
        self, source: neo4j.Driver, address: str, target: neo4j.Driver, only: str = ""
    ) -> None:
        self._source = source
        self._address = address
        self._target = target
        self._only = only.lower()
        self._standbys: dict[str, Standby] = {}
        # By name, the ids of the source cluster and database: once the copy is here, and once the
        # source has accepted the copy's position, which shows that it is a copy of that database.
        self._copied: dict[str, tuple[str, str]] = {}
        self._begun: dict[str, tuple[str, str]] = {}
        self._failed: dict[str, tuple[str, float]] = {}  # why, and when to try again
        self._stopped: set[str] = set()  # at the source
        self._kept: set[str] = set()  # copies here of databases that the source lacks
        self._cluster = ""  # the source's id
        self._wanted = Directory(())
        self._directory_due = 0.0
        self._report: Callable[[str], None] = print
        self._replace = False

    def run(self, *, replace: bool, report: Callable[[str], None]) -> Iterator[Progress]:
        """Follow without end, and yield the lag of all databases together after each round.

        Raises ``NotFollowing``, or the ``Neo4jError`` of a refusal that waiting cannot mend.
        """
        self._report, self._replace = report, replace
        return persistently(self._rounds, report)

    def _rounds(self) -> Iterator[Progress]:
        while True:
            if time.monotonic() >= self._directory_due:
                began = time.monotonic()
                self._read_directory()
                seconds = max(DIRECTORY_SECONDS, 10 * (time.monotonic() - began))
                self._directory_due = time.monotonic() + seconds
            steps = [step for record in self._wanted if (step := self._try(record)) is not None]
            yield Progress(
                transactions=sum(step.transactions for step in steps),
                seconds=max((step.seconds for step in steps), default=0.0),
                applied=sum(standby.applied for standby in self._standbys.values()),
                databases=len(steps),
                skipped=tuple(sorted({*self._failed, *self._stopped, *self._kept})),
            )
            if not any(step.transactions for step in steps):
                time.sleep(POLL_SECONDS)

    # ----------------------------------------------------------------- one database

    def _try(self, record: DatabaseRecord) -> Progress | None:
        """Take a step in one database; None if it is not followed at present."""
        name = record.name
        reason, again_at = self._failed.get(name, ("", 0.0))
        if not record.online or time.monotonic() < again_at:
            return None
        try:
            progress = self._step(record)
        except (NotFollowing, Neo4jError) as error:
            if self._is_changed(record):
                self._directory_due = 0.0
                return Progress(1, 0.0, 0)
            if self._only or name == DEFAULT_DATABASE:
                raise
            passes = isinstance(error, Neo4jError) and is_transient(error)
            text = str(getattr(error, "message", None) or error)
            if text != reason:
                self._report(f"{name} is not followed: {text}")
            self._failed[name] = (
                text,
                time.monotonic() + (POLL_SECONDS if passes else AGAIN_SECONDS),
            )
            return None
        self._failed.pop(name, None)
        return progress

    def _is_changed(self, record: DatabaseRecord) -> bool:
        """Whether the source has dropped, replaced or stopped a database since it was listed."""
        now = read_directory(partial(_run, self._source)).named(record.name)
        return now is None or (now.uuid, now.online) != (record.uuid, record.online)

    def _step(self, record: DatabaseRecord) -> Progress:
        name, ids = record.name, (self._cluster, record.uuid)
        before = self._begun.get(name)
        is_replaced = before is not None and before[0] == self._cluster and before != ids
        if name not in self._copied or (is_replaced and self._copied[name] != ids):
            self._begin(name, replace=self._replace or is_replaced)
            self._copied[name] = ids
        progress = self._standbys[name].step()
        if before != ids:
            self._begun[name], self._directory_due = ids, 0.0
        return progress

    def _begin(self, name: str, *, replace: bool) -> None:
        self._check_not_taken_over(name)
        if name not in self._standbys:
            self._standbys[name] = Standby(self._source, self._address, self._target, name)
        if name != DEFAULT_DATABASE:
            self._command("CREATE DATABASE $name IF NOT EXISTS", name=name)
        prefix = f"{name}: " if len(self._wanted) > 1 else ""
        self._standbys[name].begin(replace=replace, report=lambda text: self._report(prefix + text))

    def _check_not_taken_over(self, name: str) -> None:
        """Refuse to copy into a cluster whose clients have been allowed to write meanwhile."""
        for known in {name, DEFAULT_DATABASE} & self._begun.keys():
            if not self._standbys[known].followed():
                raise NotFollowing("it has taken over")

    # ----------------------------------------------------------------- the directory

    def _read_directory(self) -> None:
        cluster = cluster_id(self._source)
        theirs = read_directory(partial(_run, self._source))
        ours = read_directory(partial(_run, self._target))
        if cluster != cluster_id(self._source):
            raise NotFollowing(f"the servers at {self._address} belong to different clusters")
        records = self._chosen(theirs, is_first=not self._cluster)
        self._cluster, self._wanted = cluster, Directory(records)
        stopped = {record.name for record in records if not record.online}
        if stopped - self._stopped:
            self._report(f"stopped at the source: {listed(sorted(stopped - self._stopped))}")
        self._stopped = stopped
        self._failed = {n: why for n, why in self._failed.items() if self._wanted.named(n)}
        if not self._only:
            self._drop_missing(ours)
        for record in records:
            if self._begun.get(record.name) == (cluster, record.uuid):
                self._copy_settings(record, ours)
        if theirs.inherited and not ours.inherited and DEFAULT_DATABASE in self._begun:
            self._command(SET_FALLBACK)

    def _chosen(self, theirs: Directory, *, is_first: bool) -> list[DatabaseRecord]:
        """The databases to follow, the default one first."""
        if not self._only:
            return sorted(theirs, key=lambda record: record.name != DEFAULT_DATABASE)
        if (record := theirs.named(self._only)) is None:
            raise NotFollowing(f"{self._address} has no database '{self._only}'")
        others = [other.name for other in theirs if other is not record]
        if others and is_first:
            self._report(f"only {record.name} is followed, and not {listed(others)}")
        return [record]

    def _drop_missing(self, ours: Directory) -> None:
        """Drop the copies of databases that the source has certainly dropped or renamed."""
        kept = set()
        online = {record.name for record in ours if record.online}
        for name in online - {record.name for record in self._wanted}:
            if not Standby(self._source, self._address, self._target, name).followed():
                continue  # it is this cluster's own
            if self._begun.get(name, ("", ""))[0] == self._cluster and self._is_gone(name):
                self._check_not_taken_over(name)
                self._command("DROP DATABASE $name IF EXISTS CASCADE ALIASES", name=name)
                del self._begun[name], self._copied[name], self._standbys[name]
                self._report(f"{name}: dropped, as at the source")
            else:
                kept.add(name)
        if kept - self._kept:
            names = listed(sorted(kept - self._kept))
            self._report(f"the source lacks {names}. DROP DATABASE removes the copy that is here")
        self._kept = kept

    def _is_gone(self, name: str) -> bool:
        """Ask the source's leader, since SHOW DATABASES answers without one, too."""
        try:
            ((found,),) = _run(self._source, name, "CALL db.info() YIELD name", {})
        except Neo4jError as error:
            if error.code != codes.DATABASE_NOT_FOUND:
                raise
            return True
        return bool(found != name)  # the name has become an alias

    def _copy_settings(self, record: DatabaseRecord, ours: Directory) -> None:
        present = ours.named(record.name)
        if present is None:
            return
        wanted = structs.replace(
            record, online=present.online, read_only=present.read_only, capture=present.capture
        )
        statements = list(setting_statements(present, wanted))
        is_alike = not statements and present.aliases == record.aliases
        if is_alike or not self._standbys[record.name].followed():
            return
        for statement in statements:
            self._command(statement, name=record.name)
        for alias in set(present.aliases) - set(record.aliases):
            holder = self._wanted.named(alias)
            if holder is None or holder.name == alias:  # otherwise it only gets another target
                self._command("DROP ALIAS $alias IF EXISTS FOR DATABASE", alias=alias)
        for alias in set(record.aliases) - set(present.aliases):
            holder = ours.named(alias)
            if holder is None or holder.name != alias:
                self._command(alias_statement(ours, alias), alias=alias, name=record.name)

    def _command(self, statement: str, **parameters: Any) -> None:
        _run(self._target, SYSTEM_DATABASE, statement, parameters)


def take_over(target: neo4j.Driver, only: str = "") -> dict[str, str]:
    """End the following of all databases, or of one; return the address that each has followed."""
    ours = read_directory(partial(_run, target))
    names = [only] if only else [record.name for record in ours if record.online]
    standbys = {name: Standby(target, "", target, name) for name in names}
    ended = {name: each.take_over() for name, each in standbys.items() if each.followed()}
    if not ended:
        raise NotFollowing("it does not follow another database")
    return ended


def _run(driver: neo4j.Driver, database: str, query: str, values: dict[str, Any]) -> list[Any]:
    with driver.session(database=database) as session:
        return list(session.run(query, values))
