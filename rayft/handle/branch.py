"""The Python interface to branches: writable copies of a database that can be merged back.

``create_branch`` and ``open_branch`` return a ``Branch``, which is a handle to the database
``parent@name`` with the methods of ``BranchMethods``. The servers do all the work. Each method here
runs one or two statements, such as MERGE BRANCH, and converts their rows and errors.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, Literal, Self, cast

from rayft.actors.base.errors import RayftError
from rayft.actors.database.databases.directory import SYSTEM_DATABASE
from rayft.actors.database.databases.positions import split_position
from rayft.bolt import status as codes
from rayft.client.asynchronous import WorkerThreads
from rayft.client.awaitable_methods import awaitable
from rayft.client.errors import MergeConflictError, QueryError
from rayft.client.handle_result import Record, Result
from rayft.client.retries import retried

if TYPE_CHECKING:
    from rayft.handle.database import Database

# The limit on the merge conflicts that are fetched. ``MergeConflictError`` holds them in memory,
# and two bulk loads can cause millions.
CONFLICTS_MAX = 10_000
_NAMED_MAX = 10  # the most branch names that an error message lists
_EXPIRIES = "SHOW BRANCHES FROM $parent YIELD branch, expiresAt"
_DIFF = "CALL rayft.branch.diff() YIELD change, entity, id, elementId, before, after"
_UNCHANGED = "unchanged"  # the state of a diff without rows


@dataclass(frozen=True, slots=True)
class Review:
    """The changes of a branch at one moment, as ``Branch.review`` returns them.

    Attributes:
        state: names these changes. With it, ``Branch.merge`` merges them, or nothing.
        changes: the rows of ``Branch.diff``, with the further column ``state``.
        behind: the number of the parent's changes that the branch does not have.
        warnings: sentences that say if triggers or time to live differ from the parent's.
    """

    state: str
    changes: list[Record]
    behind: int
    warnings: list[str]


class BranchMethods:
    """The base class that implements the branch operations of ``Branch``."""

    _threads: WorkerThreads
    _parent: str
    _branch: str
    _expires_at: datetime | None = None
    _is_own = True  # whether this handle created the branch, and so drops it on exit

    @property
    def parent(self) -> str:
        """The name of the database that this is a branch of."""
        return self._parent

    @property
    def expires_at(self) -> datetime | None:
        """When the branch and its unmerged changes are dropped; None if it never expires."""
        return self._expires_at

    def diff(self) -> Result:
        """Return a row for each node, relationship, index and constraint that the branch changed.

        The columns are ``change`` ("created", "changed" or "deleted"), ``entity``, ``id``,
        ``elementId``, ``before`` and ``after``. The last two are dictionaries, or None.
        """
        return self._handle.query(_DIFF, read=True)

    def review(self) -> Review:
        """Return all changes of the branch, with the state that ``merge`` takes."""
        changes = self._handle.query(f"{_DIFF}, state", read=True).all()
        (status,) = self._command("SHOW BRANCH STATUS $branch FROM $parent")
        state = changes[0]["state"] if changes else _UNCHANGED
        return Review(state, changes, status["behind"], status["warnings"])

    def conflicts(self) -> list[Record]:
        """Return the conflicts that prevent a merge: up to 10,000 SHOW BRANCH CONFLICTS rows.

        Each names an entity by ``labels`` and ``key``, and has a ``reason`` and the values in
        ``base``, ``parent`` and ``branch``.
        """
        return self._command(
            f"SHOW BRANCH CONFLICTS $branch FROM $parent YIELD * LIMIT {CONFLICTS_MAX}"
        )

    def merge(
        self, *, keep: Literal["branch", "parent"] | None = None, state: str | None = None
    ) -> None:
        """Apply the branch's changes to its parent, in one transaction.

        The branch then restarts from the merged parent.

        Args:
            keep: the side that wins where both have changed the same thing. All other changes of
                both sides are merged.
            state: the ``state`` of a ``review``. Without it, all that the branch has now is merged.
                It excludes ``keep``: resolve conflicts by ``update``, and review the result.

        Raises:
            MergeConflictError: the parent has changed the same things. Nothing was done.
            QueryError: the merge was refused for another reason, such as a missing privilege. Its
                ``code`` ends in ``BranchChanged`` if the branch is not in ``state``.
            ValueError: ``keep`` is not "branch", "parent" or None.
        """
        at_state = "" if state is None else " AT STATE $state"
        self._combine(f"MERGE BRANCH $branch INTO $parent{at_state}", keep, state=state)

    def update(self, *, keep: Literal["branch", "parent"] | None = None) -> None:
        """Bring the parent's changes into the branch, which keeps its own.

        The parent is not changed. ``keep`` and the errors are those of ``merge``.
        """
        self._combine("UPDATE BRANCH $branch FROM $parent", keep)

    def _combine(self, statement: str, keep: str | None, **more: Any) -> None:
        """Run MERGE BRANCH or UPDATE BRANCH. A conflict raises ``MergeConflictError``."""
        if keep not in (None, "branch", "parent"):
            raise ValueError(f"keep must be 'branch', 'parent' or None, not {keep!r}")
        on_conflict = f" ON CONFLICT KEEP {keep.upper()}" if keep else ""
        try:
            self._command(statement + on_conflict, **more)
        except QueryError as error:
            if error.code != codes.MERGE_CONFLICT:
                raise
            conflicts = self._conflicts()
            raise MergeConflictError(error.code, error.message, conflicts) from None

    def reset(self) -> None:
        """Discard the branch's changes, and restart it from the parent's current state."""
        self._command("RESET BRANCH $branch FROM $parent")

    def drop(self) -> None:
        """Remove the branch with its changes. Nothing happens if it is gone already."""
        self._command("DROP BRANCH $branch IF EXISTS FROM $parent")

    adiff = awaitable(diff)
    areview = awaitable(review)
    aconflicts = awaitable(conflicts)
    amerge = awaitable(merge)
    aupdate = awaitable(update)
    areset = awaitable(reset)
    adrop = awaitable(drop)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: Any, error: Any, trace: Any) -> None:
        try:
            if self._is_own:
                self.drop()
        except RayftError as failure:
            if error is None:
                failure.add_note(f"The block succeeded, but {self._handle.name} may still exist.")
                raise
            error.add_note(f"The branch {self._handle.name} may still exist: {failure}")

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: Any, error: Any, trace: Any) -> None:
        await self._threads.in_thread(lambda: self.__exit__(kind, error, trace))

    @property
    def _handle(self) -> Database:
        return cast("Database", self)

    def _end_text(self) -> str:
        if self._expires_at is None:
            return "does not expire"
        return f"expires at {self._expires_at.astimezone():%Y-%m-%d %H:%M %Z}"

    def _conflicts(self) -> list[Record]:
        try:
            return self.conflicts()
        except RayftError:
            return []  # the merge error already names the first conflicts

    def _command(self, statement: str, **more: Any) -> list[Record]:
        """Run a statement about this branch, with retries after errors such as a failover."""
        system = self._handle.use(SYSTEM_DATABASE)
        values = {**more, "branch": self._branch, "parent": self._parent}
        return retried(lambda: system.query(statement, values).all())


def create_branch[B: "BranchMethods"](
    handle: Database,
    new_branch: Callable[[str], B],
    name: str | None,
    expires_in: float | timedelta | None,
    replace: bool,
) -> B:
    """Create a branch of the handle's database, as ``Database.branch`` describes it."""
    if name is None:
        name = f"tmp-{secrets.token_hex(8)}"
    if not isinstance(name, str):
        raise TypeError(f"{name!r} is not the name of a branch; None makes a unique one")
    used = handle.name or ""
    if "@" in used and used.rpartition("@")[2].isdecimal():  # the server knows if it is a state
        used = handle.query("RETURN 1", read=True).consume()["db"]
    database, position = split_position(used)
    parent = _real_name(handle.use(database or None))
    branch = new_branch(f"{parent}@{name.lower()}")
    branch._parent = parent
    branch._branch = name
    statement = f"CREATE {'OR REPLACE ' if replace else ''}BRANCH $branch FROM $parent"
    if position is not None:
        statement += " AS OF $position"
    if expires_in is not None:
        statement += " EXPIRES IN $seconds SECONDS"
    seconds = expires_in.total_seconds() if isinstance(expires_in, timedelta) else expires_in
    begun = datetime.now(UTC)
    try:
        branch._command(statement, seconds=seconds, position=position and position.text)
    except QueryError as error:
        if error.code == codes.EXISTING_DATABASE:
            error.add_note(
                f"open_branch({name!r}) opens the existing branch, and replace=True replaces it."
            )
        raise
    if seconds is not None:
        with suppress(OverflowError):  # the expiry time may be beyond the year 9999
            branch._expires_at = begun + timedelta(seconds=float(seconds))
    return branch


def open_branch[B: "BranchMethods"](
    handle: Database, new_branch: Callable[[str], B], name: str
) -> B:
    """Find a branch that exists, as ``Database.open_branch`` describes it."""
    if not isinstance(name, str):
        raise TypeError(f"{name!r} is not the name of a branch")
    database, _, name = name.rpartition("@")
    parent = _real_name(handle.use(database or (handle.name or "").partition("@")[0] or None))
    branch = new_branch(f"{parent}@{name.lower()}")
    branch._parent = parent
    branch._branch = name
    branch._is_own = False
    expiries = dict(map(Record.values, branch._command(_EXPIRIES)))
    if name.lower() not in expiries:
        message = f"The database {parent} has no branch {name!r}; it may have expired."
        if expiries:
            message += f" It has: {', '.join(sorted(expiries)[:_NAMED_MAX])}"
        if len(expiries) > _NAMED_MAX:
            message += ", ..."
        raise QueryError(codes.DATABASE_NOT_FOUND, message)
    expiry = expiries[name.lower()]
    branch._expires_at = None if expiry is None else expiry.to_native()
    return branch


def _real_name(handle: Database) -> str:
    """Resolve an alias or the home database now, since either may change before the merge."""
    which = "HOME DATABASE" if handle.name is None else "DATABASE $name"
    rows = handle.use(SYSTEM_DATABASE).query(f"SHOW {which} YIELD name", name=handle.name).all()
    if rows:
        return str(rows[0]["name"])
    # The list also lacks a database that the user may not access. Using it gives the true reason.
    handle.query("RETURN 1", read=True).consume()
    if handle.name is None:
        message = "Your home database is not listed. Name the database: db.use(name).branch()"
        raise QueryError(codes.DATABASE_NOT_FOUND, message)
    return handle.name
