"""``apoc.lock`` and ``apoc.atomic``: explicit locks and atomic updates.

Every write locks its node or relationship, and a statement that had to wait for a lock runs again
on the newer state. So an explicit lock is implemented as a write that changes nothing, and an
atomic update as an ordinary write.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Any

from rayft.graph.authorization.privileges import LOCK_KEY
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.statements import run_statement
from rayft.graph.library.apoc.support.values import check_chars, properties_in, text_of
from rayft.graph.values.references import NodeRef, RelationshipRef
from rayft.graph.values.semantics import type_name

LOCKING = Namespace()


def _lock(call: Call, *lists: Sequence[Any] | None) -> None:
    """Lock entities, by setting a reserved property that they never have to null."""
    for entities in lists:
        for entity in entities or ():
            if entity is not None:
                call.changes.set_property(entity, LOCK_KEY, None)


_NODES = "nodes :: LIST<NODE>"
_RELATIONSHIPS = "rels :: LIST<RELATIONSHIP>"
for _name, _arguments, _what in (
    ("nodes", _NODES, "nodes"),
    ("rels", _RELATIONSHIPS, "relationships"),
    ("all", f"{_NODES}, {_RELATIONSHIPS}", "nodes and relationships"),
    ("read.nodes", _NODES, "nodes"),
    ("read.rels", _RELATIONSHIPS, "relationships"),
):
    LOCKING.procedure(
        f"apoc.lock.{_name}({_arguments})",
        f"Takes write locks on {_what} until the transaction ends.",
        writes=True,
    )(_lock)


def _declare_atomic(name: str, arguments: str, text: str, change: Callable[..., Any]) -> None:
    """Declare a procedure that sets a property to ``change(call, entity, old, *arguments)``."""

    def run(call: Call, entity: Any, key: str, *given: Any) -> Iterator[Any]:
        if type(entity) not in (NodeRef, RelationshipRef):
            raise ValueError("only the properties of nodes and relationships can be updated.")
        old = properties_in(call.changes.root_of(entity), entity).get(key)
        if old is None and change is not _evaluated:
            raise ValueError(f"there is no property {quoted_name(key)}.")
        # The last argument, ``retryAttempts``, is not needed, and is ignored.
        new = change(call, entity, old, *given[:-1])
        call.changes.set_property(entity, key, new)
        yield entity, key, old, new

    LOCKING.procedure(
        f"apoc.atomic.{name}(container :: ANY, propertyName :: STRING, {arguments}, "
        "retryAttempts = 5 :: INTEGER) :: "
        "(container :: ANY, property :: STRING, oldValue :: ANY, newValue :: ANY)",
        text,
        writes=True,
    )(run)


def _sum(old: Any, number: float) -> Any:
    if type(old) not in (int, float):
        raise ValueError(f"the property must be a number but was {type_name(old)}.")
    total = old + type(old)(number)  # as in APOC, the property keeps its type
    if type(total) is int and not -(2**63) <= total < 2**63:
        raise OverflowError("the result is too large for an Integer.")
    return total


def _concatenated(call: Call, entity: Any, old: Any, ending: str) -> str:
    text = text_of(old)
    check_chars(len(text) + len(ending))
    return text + ending


def _inserted(call: Call, entity: Any, old: Any, position: int, value: Any) -> list[Any]:
    if position < 0:
        raise ValueError(f"the position must not be negative but was {position}.")
    items = list(old) if type(old) in (list, tuple) else [old]
    items.insert(position, value)
    return items


def _removed(call: Call, entity: Any, old: Any, position: int) -> list[Any]:
    if type(old) not in (list, tuple):
        raise ValueError(f"the property must be a list but was {type_name(old)}.")
    if not 0 <= position < len(old):
        raise ValueError(f"a list of {len(old)} elements has no position {position}.")
    return [*old[:position], *old[position + 1 :]]


def _evaluated(call: Call, entity: Any, old: Any, operation: str) -> Any:
    """Evaluate the expression of ``apoc.atomic.update``, in which ``n`` is the entity."""
    call.changes.flush()
    text = "RETURN " + operation
    rows = run_statement(call.execution, text, {"n": entity}, writes=False)
    values = [value for row in islice(rows, 2) for value in row.values()]
    if len(values) != 1:
        raise ValueError("the operation must be one expression, such as n.count + 1.")
    return values[0]


_NUMBER = "number :: INTEGER | FLOAT"
_declare_atomic("add", _NUMBER, "Adds a number to a property.", lambda _, __, old, n: _sum(old, n))
_declare_atomic(
    "subtract", _NUMBER, "Subtracts from a property.", lambda _, __, old, n: _sum(old, -n)
)
_declare_atomic("concat", "string :: STRING", "Appends a string to a property.", _concatenated)
_declare_atomic(
    "insert", "position :: INTEGER, value :: ANY", "Inserts a value into a list.", _inserted
)
_declare_atomic("remove", "position :: INTEGER", "Removes an element from a list.", _removed)
_declare_atomic(
    "update",
    "operation :: STRING",
    "Sets a property to the value of an expression, in which n is the node or relationship.",
    _evaluated,
)
