"""Evaluates AND, OR, XOR and NOT with three-valued logic, and CASE and ``coalesce``.

AND and OR evaluate an operand only for the rows that the operands before it have not decided;
CASE evaluates a branch only for the rows that take it. So ``x <> 0 AND 10 / x > 1`` and ``CASE
WHEN x = 0 THEN 0 ELSE 1 / x END`` do not fail on zeros, whatever else is in the chunk.

A *chunk* is a batch of rows, and a *vector* is one of its columns, whose ``valid`` mask is false in
null rows. In the loops below, ``rows`` are the numbers of the rows that are still undecided, and
``part`` is the chunk of those rows. ``narrow`` drops all columns but ``names``, the variables that
the expression reads. ``scatter`` merges results for different rows into one vector.
"""

from collections.abc import Sequence

import numpy as np

from rayft.graph.cypher.expressions.comparison import compare_vectors
from rayft.graph.cypher.runtime.evaluation import (
    CASE_COLUMN,
    ENTITY_NOT_FOUND,
    BinaryNode,
    Compiled,
    Context,
    bool_vector,
    narrow,
    scatter,
    with_nulls,
)
from rayft.graph.errors import CypherArgumentError, CypherTypeError, GraphError
from rayft.graph.values import semantics
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

# The codes for reading a deleted entity, and for an exception in a user-defined function.
_VALUE_CODES = (ENTITY_NOT_FOUND, "Neo.ClientError.Procedure.ProcedureCallFailed")


def as_bools(vector: Vector) -> tuple[BoolArray, BoolArray | None]:
    """Return a mask of true values and a mask of non-null values (None stands for all rows).

    Raises:
        CypherTypeError: an element is neither a boolean nor null.
    """
    if vector.kind is not Kind.BOOL:
        values = boxed(vector)
        for value in values:
            if value is not None and value is not True and value is not False:
                raise CypherTypeError(
                    "Type mismatch: expected a Boolean but was "
                    f"{semantics.type_name(value)}: compare it with something."
                )
        vector = bool_vector(values) if values else Vector.nulls(Kind.BOOL, 0)
    if vector.valid is None:
        return vector.data, None
    return vector.data & vector.valid, vector.valid


def true_rows(vector: Vector) -> BoolArray:
    """Return the mask of rows in which a predicate is true. Null counts as false.

    Raises:
        CypherTypeError: an element is neither a boolean nor null.
    """
    return as_bools(vector)[0]


def accepted_rows(vector: Vector) -> BoolArray:
    """Return the mask of rows that a filter accepts: those with true or a non-empty list."""
    if vector.kind is Kind.BOOL:
        return vector.data if vector.valid is None else vector.data & vector.valid
    if vector.kind is Kind.OBJECT:
        values = vector.data.tolist()
        wrong = next((v for v in values if v is not None and type(v) not in (bool, list)), None)
        if wrong is None:
            return np.array([v is True or (type(v) is list and v != []) for v in values], np.bool_)
    elif not vector.null_mask().all():
        wrong = next(value for value in boxed(vector) if value is not None)
    else:
        return np.zeros(len(vector), dtype=np.bool_)
    raise CypherTypeError(f"Expected a boolean as the predicate, but got {wrong!r}.")


def is_value_error(error: GraphError) -> bool:
    """Whether an error was caused by a row's values, and not by a limit or a missing right.

    Any other error ends the statement at once.
    """
    return error.code in _VALUE_CODES or isinstance(error, (CypherArgumentError, CypherTypeError))


class JunctionNode(Compiled):
    """AND or OR of two or more operands.

    One false operand makes AND false, and one true operand makes OR true. Otherwise the result is
    null if any operand is null, and else true for AND and false for OR.
    """

    conjunction: bool
    operands: Sequence[Compiled]
    names: frozenset[str]

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        decided = np.zeros(length, dtype=np.bool_)
        unknown: BoolArray | None = None
        rows: IntArray | None = None  # the rows whose result is still open; None means all
        part = chunk
        for operand in self.operands:
            true, valid = as_bools(operand.evaluate(part, context))
            # A true operand decides OR, and a false one decides AND. Null decides neither.
            decides = true if not self.conjunction else ~true if valid is None else valid & ~true
            if valid is not None and not valid.all():
                unknown = np.zeros(length, dtype=np.bool_) if unknown is None else unknown
                unknown[rows if rows is not None else slice(None)] |= ~valid
            if decides.any():
                decided[rows if rows is not None else slice(None)] = decides
                rows = np.flatnonzero(~decided)
                if not len(rows):
                    break
                part = narrow(chunk, self.names).take(rows, len(rows))
        data = ~decided if self.conjunction else decided
        return Vector(Kind.BOOL, data, None if unknown is None else decided | ~unknown)


class ChainNode(Compiled):
    """``a < b <= c``: the comparisons joined by AND, each operand evaluated once for a row."""

    operands: Sequence[Compiled]
    operators: Sequence[str]
    names: frozenset[str]

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        result = np.ones(length, dtype=np.bool_)
        unknown = np.zeros(length, dtype=np.bool_)
        rows = np.arange(length)  # the rows for which no comparison has been false so far
        part = narrow(chunk, self.names)
        left = self.operands[0].evaluate(part, context)
        for operator, operand in zip(self.operators, self.operands[1:], strict=True):
            right = operand.evaluate(part, context)
            true, valid = as_bools(compare_vectors(operator, left, right, part.length, context))
            is_not_false = true if valid is None else true | ~valid
            if valid is not None:
                unknown[rows[~valid]] = True
            if not is_not_false.all():
                result[rows[~is_not_false]] = False
                rows = rows[is_not_false]
                if not len(rows):
                    break
                part = part.take(is_not_false, len(rows))
                right = right.take(is_not_false)
            left = right
        # A row is null if a comparison gave null and none gave false.
        return Vector(Kind.BOOL, result, ~unknown | ~result if unknown.any() else None)


class XorNode(BinaryNode):
    """Evaluates ``left XOR right``. The result is null if either operand is null."""

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        a, a_valid = as_bools(self.left.evaluate(chunk, context))
        b, b_valid = as_bools(self.right.evaluate(chunk, context))
        return with_nulls(Vector(Kind.BOOL, a ^ b, a_valid), b_valid)


class NotNode(Compiled):
    """Evaluates ``NOT operand``."""

    operand_node: Compiled

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        true, valid = as_bools(self.operand_node.evaluate(chunk, context))
        return Vector(Kind.BOOL, ~true, valid)


class TryNode(Compiled):
    """Evaluates a predicate early, and lets the whole chunk pass if a value causes an error.

    This is safe because a later filter evaluates the predicate again.
    """

    test: Compiled

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        try:
            return Vector(Kind.BOOL, *as_bools(self.test.evaluate(chunk, context)))
        except GraphError as error:
            if not is_value_error(error):
                raise
            return Vector(Kind.BOOL, np.ones(chunk.length, np.bool_))


class CaseNode(Compiled):
    """Evaluates all forms of CASE.

    With a subject, each WHEN has a value that is compared with the subject. If ``tests`` is set,
    each WHEN is instead a predicate, which reads the subject from the column ``CASE_COLUMN``.

    Each branch is evaluated for the rows that take it, and the others go on to the next branch.
    ``names`` are the variables that the expression reads.
    """

    subject: Compiled | None
    branches: Sequence[tuple[Compiled, Compiled]]
    otherwise: Compiled | None
    names: frozenset[str]
    tests: bool = False

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        subject = None if self.subject is None else self.subject.evaluate(chunk, context)
        rows = np.arange(length)
        part = narrow(chunk, self.names)
        if self.tests and subject is not None:
            part = part.with_columns({CASE_COLUMN: subject})
            subject = None
        pieces: list[tuple[IntArray, Vector]] = []
        for number, (condition, value) in enumerate(self.branches, 1):
            if not len(rows):
                break
            if subject is None:
                taken = true_rows(condition.evaluate(part, context))
            else:
                when_value = condition.operand(part, context)
                taken = true_rows(compare_vectors("=", subject, when_value, part.length, context))
            if not taken.any():
                continue
            hits = taken.nonzero()[0]
            branch_rows = part.take(hits, len(hits)) if len(hits) < len(rows) else part
            pieces.append((rows.take(hits), value.operand(branch_rows, context)))
            is_last = number == len(self.branches)
            if is_last and self.otherwise is None:
                break
            remaining = (~taken).nonzero()[0]
            rows = rows.take(remaining)
            part = part.take(remaining, len(rows))
            subject = None if subject is None or is_last else subject.take(remaining)
        if len(rows) and self.otherwise is not None:
            pieces.append((rows, self.otherwise.operand(part, context)))
        if len(pieces) == 1 and len(pieces[0][1]) == length:
            return pieces[0][1]
        return scatter(pieces, length) if pieces else Vector.nulls(Kind.OBJECT, length)


class CoalesceNode(Compiled):
    """Evaluates ``coalesce(a, b, ...)``. An argument is evaluated only for rows still null."""

    arguments: Sequence[Compiled]
    names: frozenset[str]

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        rows = np.arange(length)
        part = narrow(chunk, self.names)
        pieces: list[tuple[IntArray, Vector]] = []
        for argument in self.arguments:
            vector = argument.evaluate(part, context)
            missing = vector.null_mask()
            if not missing.any():
                pieces.append((rows, vector))
                break
            if not missing.all():
                present = (~missing).nonzero()[0]
                pieces.append((rows.take(present), vector.take(present)))
                rows = rows.compress(missing)
                part = part.take(missing, len(rows))
        if len(pieces) == 1 and len(pieces[0][0]) == length:
            return pieces[0][1]
        return scatter(pieces, length) if pieces else Vector.nulls(Kind.OBJECT, length)
