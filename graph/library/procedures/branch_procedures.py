"""Procedures that list a database's earlier states, and diff a branch or an earlier state.

Entities are returned as maps, because the query could not read a deleted entity from its graph.
"""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any, Final

from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.branches.conflicts import definition
from rayft.graph.branches.diff import DiffRow, Rule, diff
from rayft.graph.branches.review import Reviewer
from rayft.graph.cypher.runtime.budget import KeptPast
from rayft.graph.cypher.runtime.procedure import Call, Procedure, Procedures, chunk_of
from rayft.graph.errors import GraphError
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.storage.store import Root
from rayft.graph.values import Node, Relationship
from rayft.graph.values.element_ids import node_element_id, relationship_element_id
from rayft.graph.values.vector import Chunk

_ROWS: Final = 256
_OUTPUTS: Final = (
    ("change", "string"),
    ("entity", "string"),
    ("id", "integer"),
    ("elementId", "string"),
    ("before", "map"),
    ("after", "map"),
)
_BRANCH_OUTPUTS: Final = (*_OUTPUTS, ("state", "string"))
_STATE_OUTPUTS: Final = (
    ("time", "any"),
    ("bookmark", "string"),
    ("previous", "string"),
    ("nodes", "integer"),
    ("relationships", "integer"),
    ("nodeChange", "integer"),
    ("relationshipChange", "integer"),
)
_COUNTS: Final = 4  # the last four columns of ``_STATE_OUTPUTS`` are counts
_AUTHOR_OUTPUTS: Final = (
    ("user", "string"),
    ("operation", "string"),
    ("metadata", "map"),
    ("connection", "string"),
    ("commits", "integer"),
)
_ALL_STATE_OUTPUTS: Final = (*_STATE_OUTPUTS, *_AUTHOR_OUTPUTS, ("revertedBy", "string"))
_OMITTED: Final = ""  # not null, which a search for a state that found nothing gives
_FAILED: Final = "Neo.ClientError.Procedure.ProcedureCallFailed"


def _diff(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    caller = call.budget.caller
    if caller.base is None:
        raise GraphError(
            f"The database '{caller.database}' is not a branch. Call rayft.branch.diff() in a "
            f"session on a branch, or after USE `{caller.database}@name`.",
            code=_FAILED,
        )
    return _changes(call, caller.base(), stored_root(call.root))


def _diff_of_states(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    caller = call.budget.caller
    own = stored_root(call.root)
    present = caller.present or own
    named = [state for state in arguments if state != _OMITTED]
    roots = [_past(call).root_at(state, present, call.budget.check) for state in named]
    if caller.present is not None and len(roots) < 2:
        roots.insert(0, own)
    if not roots:
        raise GraphError(
            "This session is not on a past state. Name one or two states, as in "
            "rayft.past.diff('2026-12-26T14:05:00Z').",
            code=_FAILED,
        )
    return _changes(call, *[*roots, present][:2])


def _changes(call: Call, old: Root, new: Root) -> Iterator[Chunk]:
    reviewer = Reviewer(call.root.restrictions, call.budget.caller.sees_schema, call.budget.check)
    changed = diff(old, new, call.budget.check)
    rows = (_row(each, new.database) for each in reviewer.rows(changed))
    if "state" in call.wanted:  # it takes a pass over all rows
        state = reviewer.state(changed)
        yield from _chunks(call, _BRANCH_OUTPUTS, ((*row, state) for row in rows))
    else:
        yield from _chunks(call, _OUTPUTS, rows)


def _past(call: Call) -> KeptPast:
    caller = call.budget.caller
    if caller.past is None:
        raise GraphError(
            f"The database '{caller.database}' does not keep its past. To keep it, set the option "
            "pastRetention with ALTER DATABASE.",
            code=_FAILED,
        )
    return caller.past


def _states(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    restrictions = call.root.restrictions
    with_authors = any(name in call.wanted for name, _ in _AUTHOR_OUTPUTS)
    rows = _past(call).states(with_authors=with_authors, with_reverts="revertedBy" in call.wanted)
    if restrictions is not None and restrictions.hides:
        end = len(_STATE_OUTPUTS)
        rows = ((*row[: end - _COUNTS], *[None] * _COUNTS, *row[end:]) for row in rows)
    return _chunks(call, _ALL_STATE_OUTPUTS, rows)


def _chunks(
    call: Call, outputs: Sequence[tuple[str, str]], rows: Iterator[tuple[Any, ...]]
) -> Iterator[Chunk]:
    while page := list(islice(rows, _ROWS)):
        call.budget.check()
        yield chunk_of(outputs, page)


def _row(change: DiffRow, database: str) -> tuple[Any, ...]:
    before, after = change
    what = "created" if before is None else "deleted" if after is None else "changed"
    either = before if after is None else after
    identity: tuple[str, int | None, str | None]
    if isinstance(either, Node):
        identity = "node", either.id, node_element_id(database, either.id)
    elif isinstance(either, Relationship):
        identity = "relationship", either.id, relationship_element_id(database, either.id)
    else:
        identity = "index" if isinstance(either, IndexInfo) else "constraint", None, None
    return what, *identity, _described(before), _described(after)


def _described(item: Node | Relationship | Rule | None) -> dict[str, Any] | None:
    if item is None:
        return None
    if isinstance(item, Node):
        return {"labels": sorted(item.labels), "properties": dict(item.properties)}
    if isinstance(item, Relationship):
        ends = {"start": item.start, "end": item.end}
        return {"type": item.type, **ends, "properties": dict(item.properties)}
    return definition(item)


BRANCH_PROCEDURES: Final[Procedures] = {
    "rayft.branch.diff": Procedure(
        "rayft.branch.diff",
        (),
        _BRANCH_OUTPUTS,
        compute=_diff,
        description="What this branch has changed since it was created, reset or merged.",
        on_request=("state",),
    ),
    "rayft.past.diff": Procedure(
        "rayft.past.diff",
        (("first", "any"), ("second", "any")),
        _BRANCH_OUTPUTS,
        compute=_diff_of_states,
        defaults=(_OMITTED, _OMITTED),
        description=(
            "What has changed between two states. Those that are left out are the past state of "
            "this session, and the present."
        ),
        on_request=("state",),
    ),
    "rayft.past.states": Procedure(
        "rayft.past.states",
        (),
        _ALL_STATE_OUTPUTS,
        compute=_states,
        description="The readable states of this database, the newest first, and who wrote them.",
        on_request=("revertedBy",),
    ),
}
