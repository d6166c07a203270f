"""Procedures that list a database's earlier states, and diff a branch or an earlier state.

The table ``BRANCH_PROCEDURES`` at the end declares them: ``rayft.branch.diff``, ``rayft.past.diff``
and ``rayft.past.states``. A *state* is the graph as some commit left it, and the *past* is a
database's time-travel history of such states. A *root* is one version of the graph. A diff has one
row for each node, relationship, index or constraint that differs, such as ``("changed", "node", 7,
elementId, before, after)``.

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

_ROWS_PER_CHUNK: Final = 256
_OUTPUTS: Final = (
    ("change", "string"),
    ("entity", "string"),
    ("id", "integer"),
    ("elementId", "string"),
    ("before", "map"),
    ("after", "map"),
)
# The column ``state`` is a digest of the whole diff, and is the same in every row.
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
_COUNT_COLUMNS: Final = 4  # the last four columns of ``_STATE_OUTPUTS`` are counts
_AUTHOR_OUTPUTS: Final = (
    ("user", "string"),
    ("operation", "string"),
    ("metadata", "map"),
    ("connection", "string"),
    ("commits", "integer"),
)
_ALL_STATE_OUTPUTS: Final = (*_STATE_OUTPUTS, *_AUTHOR_OUTPUTS, ("revertedBy", "string"))
# The default for a state that the call leaves out. It is not null, because a query that looks for a
# state and finds none passes null, which must not be taken for an omitted argument.
_OMITTED: Final = ""
_FAILED: Final = "Neo.ClientError.Procedure.ProcedureCallFailed"


def _diff_of_branch(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    """Run ``rayft.branch.diff``: compare the graph from which the branch began with its own."""
    caller = call.budget.caller
    if caller.base is None:
        raise GraphError(
            f"The database '{caller.database}' is not a branch. Call rayft.branch.diff() in a "
            f"session on a branch, or after USE `{caller.database}@name`.",
            code=_FAILED,
        )
    return _diff_chunks(call, caller.base(), stored_root(call.root))


def _diff_of_states(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    """Run ``rayft.past.diff``, which compares two states.

    With fewer than two arguments, a session on a past state takes that state as the first. If a
    second is still missing, it is the present graph.
    """
    caller = call.budget.caller
    session_root = stored_root(call.root)
    # ``caller.present`` is set only in a session on a past state.
    present = caller.present or session_root
    named_states = [state for state in arguments if state != _OMITTED]
    roots = [_history_of(call).root_at(state, present, call.budget.check) for state in named_states]
    if caller.present is not None and len(roots) < 2:
        roots.insert(0, session_root)
    if not roots:
        raise GraphError(
            "This session is not on a past state. Name one or two states, as in "
            "rayft.past.diff('2026-12-26T14:05:00Z').",
            code=_FAILED,
        )
    return _diff_chunks(call, *[*roots, present][:2])


def _diff_chunks(call: Call, old: Root, new: Root) -> Iterator[Chunk]:
    """Yield the differences between two roots that the user may see."""
    reviewer = Reviewer(call.root.restrictions, call.budget.caller.sees_schema, call.budget.check)
    changed = diff(old, new, call.budget.check)
    rows = (_diff_row(each, new.database) for each in reviewer.rows(changed))
    if "state" in call.wanted:  # the digest costs an extra pass over all rows
        state = reviewer.state(changed)
        yield from _chunks(call, _BRANCH_OUTPUTS, ((*row, state) for row in rows))
    else:
        yield from _chunks(call, _OUTPUTS, rows)


def _history_of(call: Call) -> KeptPast:
    """Return the database's time-travel history, or raise ``GraphError`` if it keeps none."""
    caller = call.budget.caller
    if caller.past is None:
        raise GraphError(
            f"The database '{caller.database}' does not keep its past. To keep it, set the option "
            "pastRetention with ALTER DATABASE.",
            code=_FAILED,
        )
    return caller.past


def _list_states(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    """Run ``rayft.past.states``."""
    restrictions = call.root.restrictions
    with_authors = any(name in call.wanted for name, _ in _AUTHOR_OUTPUTS)
    rows = _history_of(call).states(
        with_authors=with_authors, with_reverts="revertedBy" in call.wanted
    )
    if restrictions is not None and restrictions.hides:
        # The counts would include hidden entities, so a restricted user gets nulls for them.
        end = len(_STATE_OUTPUTS)
        rows = (
            (*row[: end - _COUNT_COLUMNS], *[None] * _COUNT_COLUMNS, *row[end:]) for row in rows
        )
    return _chunks(call, _ALL_STATE_OUTPUTS, rows)


def _chunks(
    call: Call, outputs: Sequence[tuple[str, str]], rows: Iterator[tuple[Any, ...]]
) -> Iterator[Chunk]:
    while page := list(islice(rows, _ROWS_PER_CHUNK)):
        call.budget.check()
        yield chunk_of(outputs, page)


def _diff_row(change: DiffRow, database: str) -> tuple[Any, ...]:
    """Convert one difference to a row with the columns ``_OUTPUTS``."""
    before, after = change
    change_type = "created" if before is None else "deleted" if after is None else "changed"
    item = before if after is None else after
    identity: tuple[str, int | None, str | None]
    if isinstance(item, Node):
        identity = "node", item.id, node_element_id(database, item.id)
    elif isinstance(item, Relationship):
        identity = "relationship", item.id, relationship_element_id(database, item.id)
    else:
        identity = "index" if isinstance(item, IndexInfo) else "constraint", None, None
    return change_type, *identity, _as_map(before), _as_map(after)


def _as_map(item: Node | Relationship | Rule | None) -> dict[str, Any] | None:
    """Describe an entity, an index or a constraint for the column ``before`` or ``after``."""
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
        compute=_diff_of_branch,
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
        compute=_list_states,
        description="The readable states of this database, the newest first, and who wrote them.",
        on_request=("revertedBy",),
    ),
}
