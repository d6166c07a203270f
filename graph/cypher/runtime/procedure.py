"""The definition of a procedure, and the context of a call.

A procedure takes values and returns rows. It only reads the graph, unless its ``writes`` flag is
set. An engine can be given procedures in addition to the built-in ones.

A procedure with a small result returns tuples (``run``). One whose result may be large yields
chunks of typed columns (``compute``), and checks the statement's budget as it runs.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.cypher.syntax.kinds import SUBGRAPH, shown
from rayft.graph.errors import CypherSemanticError, CypherTypeError
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef, objects, tighten
from rayft.graph.values.semantics import type_name
from rayft.graph.values.vector import Chunk, Vector

NOT_FOUND = "Neo.ClientError.Procedure.ProcedureNotFound"

# The Python types of each kind. The procedure itself checks option maps and list elements.
_TYPES: dict[str, type | tuple[type, ...]] = {
    "boolean": bool,
    "float": (float, int),
    "integer": int,
    "list": (list, tuple),
    "node": NodeRef,
    "path": PathRef,
    "relationship": RelationshipRef,
    "string": str,
}

Rows = Iterable[tuple[Any, ...]]


@dataclass(frozen=True, slots=True, eq=False, repr=False)
class Call:
    """The context of a procedure call: the graph, the budget and the requested outputs.

    All rows of one CALL share this object, and the root does not change meanwhile, so expensive
    results may be cached in ``memo``. ``wanted`` names the yielded outputs; chunks need no others.
    """

    graph: GraphReads  # without the pending writes of a procedure that writes
    budget: Budget
    wanted: frozenset[str]
    memo: dict[str, Any] = field(default_factory=dict)
    # The run that the call belongs to, for procedures that evaluate functions or statements.
    execution: Any = None
    # The object through which a writing procedure reads and changes the graph
    # (``operators/writes/procedure_writes.py``).
    changes: Any = None

    @property
    def root(self) -> GraphReads:
        """The graph, with all that the procedure has written."""
        if self.changes is not None:
            self.changes.flush()
        return self.graph


@dataclass(frozen=True)
class Procedure:
    """A procedure's signature, and exactly one of the functions ``run``, ``rows`` and ``compute``.

    ``run(root, arguments)`` returns rows with one value for each of ``outputs``.

    ``rows(call, arguments)`` yields such rows one by one, and the rows of many calls are batched
    into one chunk. It checks its arguments and fills in defaults itself.

    ``compute(call, arguments)`` yields chunks of any length whose columns are named as ``outputs``.
    It checks and charges ``call.budget`` for its work between two chunks. Nodes and relationships
    are vectors of ids in the chunks, and references (``references.py``) in the arguments.

    ``inputs`` and ``outputs`` are (name, kind) pairs, with the kinds of ``kinds.py``. ``defaults``
    are the values of the last inputs if a call leaves them out. A procedure that ``writes`` must
    use ``rows`` or ``compute``, and writes through ``call.changes``.

    ``right`` is the right that a caller needs, in addition to the right to write if the procedure
    ``writes``. It is checked at each call, including calls in nested statements passed as strings
    (``graph/authorization/rights.py``).
    """

    name: str
    inputs: tuple[tuple[str, str], ...]
    outputs: tuple[tuple[str, str], ...]
    run: Callable[[GraphReads, tuple[Any, ...]], Rows] | None = None
    compute: Callable[[Call, tuple[Any, ...]], Iterable[Chunk]] | None = None
    rows: Callable[[Call, tuple[Any, ...]], Rows] | None = None
    defaults: tuple[Any, ...] = ()
    description: str = ""
    writes: bool = False
    right: Right = Right.READ
    only_catalog: bool = False  # whether it writes only GDS projections, as read-only users may
    # Whether the procedure needs the client's connection, so that only a gateway can run it.
    of_gateways: bool = False
    on_request: tuple[str, ...] = ()  # the outputs that a call gets only if its YIELD names them

    @cached_property
    def columns(self) -> tuple[str, ...]:
        return tuple(name for name, _ in self.outputs)

    @property
    def required(self) -> tuple[tuple[str, str], ...]:
        """The inputs that have no default."""
        return self.inputs[: len(self.inputs) - len(self.defaults)]

    def chunks(self, call: Call, arguments: tuple[Any, ...]) -> Iterable[Chunk]:
        """Fill in default arguments, check their types, and run the procedure."""
        missing = len(self.inputs) - len(arguments)
        if arguments and self.inputs[-1] == SUBGRAPH and isinstance(arguments[0], dict):
            # The optional subgraph is declared as the last input, but a call passes it first. Move
            # it to the end, behind the defaults of the inputs that were left out.
            between = self.defaults[len(self.defaults) - missing - 1 : -1]
            arguments = (*arguments[1:], *between, arguments[0])
            missing = 0
        if missing:
            arguments = (*arguments, *self.defaults[len(self.defaults) - missing :])
        for (name, kind), value in zip(self.inputs, arguments, strict=True):
            wanted = _TYPES.get(kind.partition(" of ")[0])
            if value is not None and wanted is not None and not isinstance(value, wanted):
                raise CypherTypeError(
                    f"The argument `{name}` of {self.name} must be {shown(kind)} but was"
                    f" {type_name(value)}."
                )
        if self.compute is not None:
            return self.compute(call, arguments)
        assert self.run is not None, "a procedure either runs or computes"
        return [chunk_of(self.outputs, list(self.run(call.root, arguments)), tighten)]


def chunk_of(
    outputs: Iterable[tuple[str, str]],
    rows: Sequence[Sequence[Any]],
    vector_of: Callable[[list[Any]], Vector] = objects,
) -> Chunk:
    """Turn a procedure's rows into columns. ``outputs`` has each column's name and type."""
    named = {name: vector_of([row[i] for row in rows]) for i, (name, _) in enumerate(outputs)}
    return Chunk(named, len(rows))


Procedures = Mapping[str, Procedure]


def by_name(*procedures: Procedure) -> dict[str, Procedure]:
    return {procedure.name: procedure for procedure in procedures}


def find_procedure(procedures: Procedures, name: str) -> Procedure:
    """The procedure of that name.

    Raises:
        CypherSemanticError: with the code ProcedureNotFound.
    """
    procedure = procedures.get(name)
    if procedure is None:
        raise CypherSemanticError(
            f"There is no procedure with the name `{name}` registered for this database instance."
            " Please ensure you've spelled the procedure name correctly.",
            detail="ProcedureNotFound",
            code=NOT_FOUND,
        )
    return procedure
