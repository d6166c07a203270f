"""The directory of a cluster's databases: an immutable value in the replicated state.

Clients know a database by its name or an alias. Servers and the log know it by its *number*, which
is never used again. So a late COMMIT cannot land in a new database that has the name of an old one.

There is always a database called ``neo4j``, the default. It has the number 0 until it is replaced.
``system`` has no graph, and is not in the directory. A branch is a database with a parent, and has
the name ``parent@branch`` (``branches.py``).
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Any, Final

from msgspec import MsgspecError, Struct, convert, json, structs, to_builtins

from rayft.actors.database.databases.catalog import FIRST_GROUP, NO_GROUPS, Catalog, numbers_of
from rayft.bolt import status as codes
from rayft.graph.errors import ErrorText, GraphError

DEFAULT_DATABASE: Final = "neo4j"
DEFAULT_ALIAS: Final = "memgraph"
SYSTEM_DATABASE: Final = "system"
SEPARATOR: Final = "@"  # between the names of a database and its branch
# The number of shards of the table by name, and the size of each shard of the table by number.
_PARTS: Final = 128
_SAMPLER_BRANCH: Final = re.compile(r"@sampler-[0-9a-f]{16}\Z")


def sampler_branch(token: bytes) -> str:
    """The name of a sampler's branch, from eight random bytes. Such a branch refuses writes."""
    return f"sampler-{token.hex()}"


class BranchReverts(Struct, frozen=True, array_like=True, gc=False):
    """The log ranges that were reverted in a branch, and not yet merged into its parent.

    The merge checks them for conflicts with the parent's later commits.
    """

    ranges: tuple[tuple[str, str], ...]  # the bookmarks before and after each range
    checked: str  # the bookmark of the parent's state up to which they have been checked
    checked_ms: int  # the time of that state


class DatabaseRecord(Struct, frozen=True, array_like=True, gc=False):
    """A database's entry in the directory. Fields are stored by position: append new ones."""

    number: int
    name: str  # in lower case, as aliases are
    uuid: str = ""  # empty for number 0 until the cluster has an id
    created_ms: int = 0  # since 1970; 0 if that is not known
    aliases: tuple[str, ...] = ()
    online: bool = True  # false after STOP DATABASE
    read_only: bool = False
    language: int = 5  # the default version of Cypher
    memory_bytes_max: int = 0  # 0 means no limit of its own
    capture: str = "OFF"  # the mode of change data capture (txLogEnrichment)
    past_seconds: int = 0  # how long time-travel history is kept (pastRetention)
    past_bytes_max: int = 0  # pastLimit; 0 for the default
    # The next five fields are used only by branches.
    parent: int | None = None  # the number of the database that it was forked from
    # The parent's name and aliases, which are compared with users' home databases.
    parent_names: tuple[str, ...] = ()
    owner: str = ""  # the ``User.identity`` of its creator
    expires_ms: int = 0  # since 1970; 0 for never
    # After a merge has renumbered the branch: the earlier number, which still scopes its
    # idempotency keys.
    key_scope: int = 0
    # The option nestedProperties of any database; None leaves that to the servers' flag.
    nested_properties: bool | None = None
    # The period and the first run of the graph's time-to-live schedule; None unless the schedule is
    # active (``graph/storage/ttl.py``).
    ttl_runs: tuple[int, int] | None = None
    dialect: str | None = None  # one of ``DIALECTS``; None leaves that to the servers' flag
    # The group that holds the database, and how often the database has moved. A branch is always in
    # its parent's group.
    group: int = FIRST_GROUP
    move_count: int = 0
    # If not 0, the lost group that held this database's graph. The database waits for a restore
    # until START DATABASE clears this field.
    lost_group: int = 0
    closed_schema: bool = False  # a copy of its graph's ``Schema.is_closed``
    is_of_past: bool = False  # whether a branch began with AS OF, and has not been renewed since
    restored_state: str = ""  # of a branch that a restore has brought: its ``work_state`` then
    reverts: BranchReverts | None = None
    # Of a branch: the labels and keys by which its parent may have hidden an entity of the base,
    # and then deleted some of it (``execution/older_branches.py``). None if the branch began before
    # all servers recorded that.
    hidden_by: tuple[str, ...] | None = None

    @property
    def is_branch(self) -> bool:
        return self.parent is not None

    @property
    def is_of_sampler(self) -> bool:
        """Whether this is a sampler's frozen state, with which a write would be discarded."""
        return self.parent is not None and _SAMPLER_BRANCH.search(self.name) is not None

    @property
    def names(self) -> tuple[str, ...]:
        """The database's name and its aliases."""
        return (self.name, *self.aliases)

    def stored_fields(self) -> tuple[Any, ...]:
        """The fields to store, in the order of their declaration.

        The last eight fields were added later, and are omitted until they are used. Each ``return``
        below cuts the tuple after the last of them that is set.
        """
        fields = structs.astuple(self)[:-2]  # up to ``restored_state``
        reverts = self.reverts and structs.astuple(self.reverts)
        if self.hidden_by is not None:
            return *fields, reverts, self.hidden_by
        if reverts:
            return *fields, reverts
        if self.restored_state:
            return fields
        fields = fields[:-1]  # up to ``is_of_past``
        if self.is_of_past:
            return fields
        if self.closed_schema:
            return fields[:-1]
        # Up to ``lost_group`` (-2), ``move_count`` (-3) or ``dialect`` (-5).
        return fields[: -2 if self.lost_group else -3 if self.group or self.move_count else -5]

    def with_graph_fields_of(self, other: DatabaseRecord) -> DatabaseRecord:
        """A copy in which the fields that mirror the graph are taken from ``other``.

        Only the group that holds the graph knows their current values.
        """
        hidden_by = None
        if self.hidden_by is not None and other.hidden_by is not None:
            hidden_by = tuple(sorted({*self.hidden_by, *other.hidden_by}))
        return structs.replace(
            self,
            uuid=other.uuid,
            capture=other.capture,
            ttl_runs=other.ttl_runs,
            closed_schema=other.closed_schema,
            hidden_by=hidden_by,
        )


# The database that every cluster begins with, and the only one that formats 1 to 3 know.
FIRST: Final = DatabaseRecord(0, DEFAULT_DATABASE, aliases=(DEFAULT_ALIAS,))
SYSTEM: Final = DatabaseRecord(-1, SYSTEM_DATABASE)


class DirectoryChange(Struct, frozen=True, array_like=True, gc=False):
    """The result of a statement about databases, as it goes through the log."""

    stored: tuple[DatabaseRecord, ...] = ()  # new or altered
    dropped: tuple[int, ...] = ()
    inherited: bool | None = None  # a new value for ``DatabaseDirectory.inherited``
    as_of: int = 0  # if a new branch begins in its parent's past, the log index of that state
    catalog: Catalog | None = None  # a new value for ``DatabaseDirectory.catalog``

    def stored_fields(self) -> tuple[Any, ...]:
        """The fields as they are written, with the catalog only if it changes."""
        records = [record.stored_fields() for record in self.stored]
        return records, *structs.astuple(self)[1 : None if self.catalog else -1]

    def encode(self) -> bytes:
        return json.encode(self.stored_fields())

    @staticmethod
    def decode(data: bytes) -> DirectoryChange:
        """Decode a change. Raises ``ValueError`` if it is damaged."""
        try:
            return json.decode(data, type=DirectoryChange)
        except MsgspecError as error:
            raise ValueError(f"a change of databases is damaged: {error}") from error


class _StoredDirectory(Struct):
    """The form in which the directory of databases is stored."""

    records: list[DatabaseRecord]
    next_number: int
    inherited: bool
    catalog: Catalog = NO_GROUPS
    group: int = FIRST_GROUP


class DatabaseDirectory:
    """The databases of a cluster, by number and by name. Any thread may read it.

    ``inherited`` says that the default database already had data when the cluster was upgraded to
    support several databases. Some programs use the default database when CREATE DATABASE fails.
    They must keep doing so until the operator removes the option ``fallback`` (``changes.py``).

    ``group`` is the Raft group that owns this directory. The directory also lists the databases of
    the other groups in ``catalog``, but not their branches.
    """

    __slots__ = (
        "_branches",
        "_by_name",
        "_by_number",
        "_expiring",
        "catalog",
        "group",
        "inherited",
        "next_number",
    )

    def __init__(
        self,
        records: Iterable[DatabaseRecord] = (FIRST,),
        next_number: int = 1,
        inherited: bool = False,
        catalog: Catalog = NO_GROUPS,
        group: int = FIRST_GROUP,
    ) -> None:
        # Both tables are sharded, so that a change copies only a few small dictionaries.
        self._by_number: dict[int, dict[int, DatabaseRecord]] = {}  # in ascending shard order
        self._by_name: dict[int, dict[str, DatabaseRecord]] = {}
        for record in records:
            self._by_number.setdefault(record.number // _PARTS, {})[record.number] = record
            for name in record.names:
                self._by_name.setdefault(hash(name) % _PARTS, {})[name] = record
        self.next_number = next_number
        self.inherited = inherited
        self.catalog = catalog
        self.group = group
        self._branches: list[DatabaseRecord] | None = None
        self._expiring: list[DatabaseRecord] | None = None

    def __len__(self) -> int:
        return sum(map(len, self._by_number.values()))

    def __iter__(self) -> Iterator[DatabaseRecord]:
        """Yield the records by ascending number."""
        return chain.from_iterable(part.values() for part in self._by_number.values())

    @property
    def default(self) -> DatabaseRecord:
        return self._by_name[hash(DEFAULT_DATABASE) % _PARTS][DEFAULT_DATABASE]

    @property
    def name_count(self) -> int:
        """The number of names and aliases."""
        return sum(map(len, self._by_name.values()))

    @property
    def branches(self) -> Sequence[DatabaseRecord]:
        """The branches of all databases."""
        if self._branches is None:
            self._branches = [record for record in self if record.parent is not None]
        return self._branches

    @property
    def expiring(self) -> Sequence[DatabaseRecord]:
        """The databases with an active time-to-live schedule."""
        if self._expiring is None:
            self._expiring = [record for record in self if record.ttl_runs is not None]
        return self._expiring

    def holds(self, record: DatabaseRecord) -> bool:
        """Whether the database ``record`` is stored in this group, rather than in another one."""
        return record.group == self.group or record.is_branch

    def group_elsewhere(self, name: str) -> int | None:
        """The other group that holds a database or branch; None if it is local or unknown."""
        record = self.named(name.partition(SEPARATOR)[0])
        return None if record is None or record.group == self.group else record.group

    def other_servers(self) -> list[str]:
        """The address of each server of the other groups."""
        others = (group for group in self.catalog.groups if group.number != self.group)
        return [self.catalog.addresses.get(one, "") for group in others for one in group.servers]

    def branches_of(self, parent: DatabaseRecord) -> list[DatabaseRecord]:
        return [record for record in self.branches if record.parent == parent.number]

    def without_branches(self) -> DatabaseDirectory:
        return self.with_records(record for record in self if not record.is_branch)

    def with_records(self, records: Iterable[DatabaseRecord]) -> DatabaseDirectory:
        """Copy this directory with ``records`` instead of its own.

        They must be sorted by number.
        """
        return DatabaseDirectory(
            records, self.next_number, self.inherited, self.catalog, self.group
        )

    def named(self, name: str) -> DatabaseRecord | None:
        """Look up a database by name or alias, ignoring case. ``alias@name`` finds a branch."""
        name = name.lower()
        record = self._exactly(name)
        if record is None and SEPARATOR in name:
            alias, _, branch = name.partition(SEPARATOR)
            parent = self._exactly(alias)
            return parent and self._exactly(f"{parent.name}{SEPARATOR}{branch}")
        return record

    def _exactly(self, name: str) -> DatabaseRecord | None:
        """Look up a lower-case name or alias as it is, without resolving ``alias@branch``."""
        part = self._by_name.get(hash(name) % _PARTS)
        return part.get(name) if part else None

    def numbered(self, number: int) -> DatabaseRecord | None:
        part = self._by_number.get(number // _PARTS)
        return part.get(number) if part else None

    def changed(self, change: DirectoryChange) -> DatabaseDirectory:
        """Return a new directory of databases with ``change`` applied."""
        inherited = self.inherited if change.inherited is None else change.inherited
        new = DatabaseDirectory(
            (), self.next_number, inherited, change.catalog or self.catalog, self.group
        )
        new._by_number, new._by_name = self._by_number.copy(), self._by_name.copy()
        # Remove the old names first, because a name may pass from one database to another.
        for number in (*change.dropped, *(record.number for record in change.stored)):
            if (before := self.numbered(number)) is not None:
                for name in before.names:
                    _put(new._by_name, hash(name) % _PARTS, name, None)
        for number in change.dropped:
            _put(new._by_number, number // _PARTS, number, None)
        for record in change.stored:
            _put(new._by_number, record.number // _PARTS, record.number, record)
            for name in record.names:
                _put(new._by_name, hash(name) % _PARTS, name, record)
            # With several groups, each counts only the numbers of its own range.
            if not new.catalog.version or record.number in numbers_of(self.group):
                new.next_number = max(new.next_number, record.number + 1)
        # Sort again, because the databases of other groups may arrive in any order.
        if new.catalog.version:
            for part in {record.number // _PARTS for record in change.stored}:
                new._by_number[part] = dict(sorted(new._by_number[part].items()))
            new._by_number = dict(sorted(new._by_number.items()))
        return new

    def _head(self) -> dict[str, Any]:
        """The directory's fields other than the records. They are the first of its pages."""
        head: dict[str, Any] = {"next_number": self.next_number, "inherited": self.inherited}
        if self.catalog != NO_GROUPS:
            head |= {"catalog": to_builtins(self.catalog, str_keys=True), "group": self.group}
        return head

    def fields(self) -> dict[str, Any]:
        """The directory as values that JSON can hold."""
        records = [record.stored_fields() for record in self]
        return {"records": records, **self._head()}

    @staticmethod
    def of(fields: Mapping[str, Any]) -> DatabaseDirectory:
        """Rebuild a directory from the output of ``fields``. Raises ``ValueError`` if damaged."""
        try:
            stored = convert(fields, _StoredDirectory, str_keys=True)
        except MsgspecError as error:
            raise ValueError(f"the directory of databases is damaged: {error}") from error
        return DatabaseDirectory(*structs.astuple(stored))

    def pages(self) -> list[Mapping[Any, Any]]:
        """The directory as pages for a checkpoint.

        An unchanged page of records remains the same Python object.
        """
        return [self._head(), *self._by_number.values()]

    @staticmethod
    def of_pages(pages: Sequence[Mapping[Any, Any]]) -> DatabaseDirectory:
        """Rebuild a directory from the output of ``pages``. Raises ``ValueError`` if damaged."""
        records = [record for page in pages[1:] for record in page.values()]
        return DatabaseDirectory.of({**pages[0], "records": records})

    def encode(self) -> str:
        """The directory as JSON, for a backup."""
        return json.encode(self.fields()).decode()

    @staticmethod
    def decode(text: str) -> DatabaseDirectory:
        """Decode a directory from JSON. Raises ``ValueError`` if the text is damaged."""
        return DatabaseDirectory.of(json.decode(text))


def _put[Key: (int, str)](
    table: dict[int, dict[Key, DatabaseRecord]],
    part: int,
    key: Key,
    record: DatabaseRecord | None,
) -> None:
    """Set ``key`` in one shard of a table, copying that shard first. None removes the key."""
    copied = table[part] = table.get(part, {}).copy()
    if record is not None:
        copied[key] = record
    elif copied.pop(key, None) and not copied:
        del table[part]


def not_found(name: str) -> GraphError:
    """The error for an unknown database name."""
    return GraphError(
        ErrorText(
            f"Database does not exist. Database name: '{name[:100]}'. SHOW DATABASES lists the "
            "existing ones."
        ),
        code=codes.DATABASE_NOT_FOUND,
    )


def encode_page(page: object) -> bytes:
    """Encode one of ``DatabaseDirectory.pages``, or another value, for a checkpoint."""
    if isinstance(page, dict) and all(isinstance(one, DatabaseRecord) for one in page.values()):
        page = {number: record.stored_fields() for number, record in page.items()}
    return json.encode(page)


def encode_records(records: Sequence[DatabaseRecord]) -> bytes:
    """Encode records for a server's reply to a gateway."""
    return json.encode([record.stored_fields() for record in records])


def decode_records(data: bytes) -> list[DatabaseRecord]:
    """Decode the database records in a server's reply to a gateway."""
    return json.decode(data, type=list[DatabaseRecord])
