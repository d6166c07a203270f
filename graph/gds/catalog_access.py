"""Reads and changes the catalog of projections on behalf of one user.

Users see their own projections. Administrators also see those of the others, and may refer to one
by name alone if they have none of that name themselves and exactly one other user does.
"""

import hashlib
from collections.abc import Container, Mapping, Sequence
from typing import Any

from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.errors import ErrorText, GraphError, too_large
from rayft.graph.gds.configuration import refusal
from rayft.graph.gds.packed_projection import PackedProjection
from rayft.graph.gds.split_changes import needs_own_statement, split
from rayft.graph.storage.projections.catalog import (
    DRAFT_OWNER,
    CatalogAction,
    CatalogChange,
    StoredProjection,
)
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.temporal.values import epoch_nanos

_NAME_CHARS_MAX = 1_000
# A change is split from this share of a transaction's limit on, since the log adds some bytes.
_FULL_SHARE = 0.999


class UserCatalog:
    """The projections that the caller of a statement may use."""

    def __init__(self, context: Context) -> None:
        if not isinstance(context.budget, Budget):
            raise refusal("The GDS graph catalog cannot be read where a constant is expected.")
        if (parts := context.budget.write_parts) and parts[0].is_projection:
            raise too_large(
                ErrorText(
                    "This statement makes a projection that is too large for one transaction, so "
                    "it cannot use the graph catalog afterwards.",
                    "Run that call as a statement of its own.",
                )
            )
        self._context = context
        self._budget = context.budget
        self.caller = context.budget.caller
        self.identity = self.caller.identity or self.caller.user

    @property
    def _entries(self) -> Mapping[tuple[str, str], StoredProjection]:
        entries: Mapping[tuple[str, str], StoredProjection] = self._context.root.projections.entries
        return entries

    def visible(self) -> list[StoredProjection]:
        """All projections that the caller may see, the oldest first."""
        user = self.identity
        sees_all = self.caller.administers and not self.visibility()
        found = [each for each in self._entries.values() if each.owner != DRAFT_OWNER]
        return [each for each in found if sees_all or each.owner == user]

    def has_own(self, name: Any) -> bool:
        return (self.identity, _checked_name(name)) in self._entries

    def find(self, name: Any, owner: str | None = None) -> StoredProjection | None:
        """Look up a projection, of ``owner`` if one is named. Raises ``GraphError``."""
        name = _checked_name(name)
        if (
            owner
            and owner != self.caller.user
            and (self.visibility() or not self.caller.administers)
        ):
            raise _forbidden(
                "Only administrators who see the whole graph may use the projections of "
                "other users."
            )
        found = self._entries.get((self.identity, name))
        name_of = self.caller.name_of
        if found is not None and not owner:
            return found
        same_name = [each for each in self.visible() if each.name == name]
        if owner:
            return next((each for each in same_name if name_of(each.owner) == owner), None)
        if len(same_name) > 1:
            owners = ", ".join(f"'{name_of(each.owner)}'" for each in same_name)
            raise refusal(
                f"The users {owners} each have a graph `{name}`. Name the owner with `username`."
            )
        return same_name[0] if same_name else None

    def get(self, name: Any, owner: str | None = None) -> StoredProjection:
        """Look up a projection. Raises ``GraphError`` if there is none."""
        found = self.find(name, owner)
        if found is None:
            raise refusal(
                f"Graph with name `{name}` does not exist on database `{self.caller.database}`. "
                "gds.graph.list() shows the existing graphs, and gds.graph.project makes one."
            )
        return found

    def open(self, name: Any, owner: str | None = None) -> PackedProjection:
        """Look up a projection, check read access, and open its data. Raises ``GraphError``."""
        projection = PackedProjection(self.get(name, owner), self._budget)
        if not self.may_read(projection):
            raise _forbidden(
                f"The graph `{name}` was projected under other privileges than the user has "
                "now. Drop it, and project it again."
            )
        return projection

    def may_read(self, projection: PackedProjection) -> bool:
        """Whether the caller is unrestricted, or has the same restrictions as the projection."""
        return self.visibility() in ("", projection.header["visibility"])

    def check_free(self, name: Any) -> None:
        """Raise ``GraphError`` unless the caller can give a new projection this name."""
        if self.has_own(name):
            raise refusal(
                f"A graph with name '{name}' already exists. Drop it with gds.graph.drop, or "
                "choose another name."
            )

    def visibility(self) -> str:
        """A digest of the caller's read restrictions, if there are any."""
        restrictions = self._context.root.restrictions
        if restrictions is None or not restrictions.hides:
            return ""
        given = (*restrictions.privileges, *restrictions.conditional)
        return hashlib.sha256(repr(sorted(map(repr, given))).encode()).hexdigest()


def _forbidden(message: str) -> GraphError:
    return GraphError(ErrorText(message), code="Neo.ClientError.Security.Forbidden")


def _checked_name(name: Any) -> str:
    if not isinstance(name, str) or not name.strip() or len(name) > _NAME_CHARS_MAX:
        raise refusal(
            f"The name of a graph must be a string of 1 to {_NAME_CHARS_MAX} characters that is "
            f"not blank, not {name!r:.80}."
        )
    return name


def now_ms(context: Context) -> int:
    """The time of the statement, in milliseconds since 1970."""
    return epoch_nanos(context.now) // 1_000_000


def create(execution: Execution, name: str, parts: Mapping[str, bytes]) -> None:
    """Add a projection of the caller to the catalog."""
    context = execution.context
    catalog = UserCatalog(context)
    catalog.check_free(name)
    identity = context.random.getrandbits(63)
    owner = catalog.identity
    _apply(
        execution,
        CatalogChange(CatalogAction.CREATE, owner, name, identity, now_ms(context), parts),
    )


def alter(
    execution: Execution,
    stored: StoredProjection,
    added: Mapping[str, bytes],
    removed: Sequence[str] = (),
) -> None:
    """Add parts to a projection, and remove others."""
    which = stored.owner, stored.name, stored.identity, now_ms(execution.context)
    _apply(execution, CatalogChange(CatalogAction.ALTER, *which, added, tuple(removed)))


def drop(execution: Execution, stored: StoredProjection) -> None:
    """Remove a projection from the catalog."""
    _apply(
        execution, CatalogChange(CatalogAction.DROP, stored.owner, stored.name, stored.identity, 0)
    )


def drop_drafts(execution: Execution, names: Container[str]) -> None:
    """Remove the drafts with these names, if there are any (``split_changes.py``)."""
    for draft in execution.context.root.projections.drafts:
        if draft.name in names:
            drop(execution, draft)


def _apply(execution: Execution, change: CatalogChange) -> None:
    """Add a change to the transaction, or split it into several if it is too large for one."""
    if execution.writer is None:
        raise refusal(
            "A graph cannot be projected in SHOW, or in a query with CALL IN TRANSACTIONS."
        )
    budget = execution.budget
    size = change.size_bytes
    if (bytes_max := budget.write_bytes_max) is not None and size > _FULL_SHARE * bytes_max:
        if budget.write_parts is not None and execution.writer.write_set.empty:
            budget.check_room(size)
            budget.write_parts += split(change, execution.context.random.getrandbits(63), budget)
            return
        if size > bytes_max:
            raise needs_own_statement(size, bytes_max)
    execution.writer.apply(WriteSet(projections=(change,)))
