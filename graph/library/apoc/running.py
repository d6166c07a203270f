"""``apoc.cypher``, ``apoc.when``, ``apoc.case`` and ``apoc.do``: run Cypher given as a string.

These procedures choose a statement, and ``support/statements.py`` runs it within the caller's
transaction. Most exist in a form that only reads and a form that may write, so the loops that
declare them bind the first parameter, ``writes``.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from itertools import batched
from typing import Any

from msgspec.structs import asdict

from rayft.graph.cypher.operators.base import ONE_ROW, Execution
from rayft.graph.cypher.parser.scripts import split_script
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.errors import CypherError
from rayft.graph.library.apoc.support.definition import Namespace, failure
from rayft.graph.library.apoc.support.statements import run_statement
from rayft.graph.library.apoc.texts import camel_case
from rayft.graph.values.vector import CHUNK_ROWS

RUNNING = Namespace()
Parameters = Mapping[str, Any] | None
_VALUE = "(value :: MAP)"
_ROW_BYTES = 200


def _statement_rows(call: Call, text: str | None, given: Parameters, writes: bool) -> Iterator[Any]:
    """Run a nested statement, and yield each row as a map.

    A blank statement gives one empty map.
    """
    if not (text or "").strip():
        yield ({},)
        return
    if writes:
        call.changes.flush()
    try:
        for row in run_statement(call.execution, text or "", given, writes=writes):
            yield (row,)
    except CypherError as error:
        if error.code == "Neo.ClientError.Statement.SyntaxError":
            raise failure(str(error)) from error
        raise


def _run(writes: bool, call: Call, text: str | None, given: Parameters) -> Iterator[Any]:
    if text is None:
        raise ValueError("the statement is missing.")
    return _statement_rows(call, text, given, writes)


for _name, _writes, _text in (
    ("run", False, "Runs a statement that reads. Its parameters are variables in it, too."),
    ("doIt", True, "Runs a statement that may write. Its parameters are variables in it, too."),
    ("runWrite", True, "The same as apoc.cypher.doIt."),
):
    RUNNING.procedure(
        f"apoc.cypher.{_name}(statement :: STRING, params :: MAP) :: {_VALUE}",
        _text,
        writes=_writes,
    )(partial(_run, _writes))


@RUNNING.procedure(
    f"apoc.cypher.runTimeboxed(statement :: STRING, params :: MAP, timeout :: INTEGER) :: {_VALUE}",
    "The rows that a read-only statement returns before a timeout, in milliseconds.",
)
def run_timeboxed(call: Call, text: str, given: Parameters, milliseconds: int) -> Iterator[Any]:
    found: list[Any] = []
    with call.budget.timebox(milliseconds / 1000):
        for row in _statement_rows(call, text, given, False):
            call.budget.charge(_ROW_BYTES)
            found.append(row)
    yield from found


def _when(
    writes: bool, call: Call, condition: bool | None, yes: str, no: str | None, given: Parameters
) -> Iterator[Any]:
    return _statement_rows(call, yes if condition else no, given, writes)


def _case(
    writes: bool, call: Call, conditionals: Sequence[Any], otherwise: str | None, given: Parameters
) -> Iterator[Any]:
    if len(conditionals) % 2:
        raise ValueError("Conditionals must be an even-sized collection of boolean, query entries")
    cases = batched(conditionals, 2, strict=True)
    chosen = next((text for condition, text in cases if condition), otherwise)
    return _statement_rows(call, chosen, given, writes)


for _prefix, _writes, _kind in (("apoc.", False, "reads"), ("apoc.do.", True, "may write")):
    RUNNING.procedure(
        f"{_prefix}when(condition :: BOOLEAN, ifQuery :: STRING, elseQuery = '' :: STRING, "
        f"params = {{}} :: MAP) :: {_VALUE}",
        f"Runs one of two statements, by a condition; it {_kind}.",
        writes=_writes,
    )(partial(_when, _writes))
    RUNNING.procedure(
        f"{_prefix}case(conditionals :: LIST<ANY>, elseQuery = '' :: STRING, "
        f"params = {{}} :: MAP) :: {_VALUE}",
        "Runs the statement behind the first condition that is true: [condition, statement, ...]; "
        f"it {_kind}.",
        writes=_writes,
    )(partial(_case, _writes))


@RUNNING.procedure(
    "apoc.cypher.runMany(cypher :: STRING, params :: MAP, config = {} :: MAP) :: "
    "(row :: INTEGER, result :: MAP)",
    "Runs statements one after another, each ended by a semicolon.",
    writes=True,
)
def run_many(call: Call, text: str, given: Parameters, config: Any) -> Iterator[Any]:
    counters = call.execution.writer.counters
    for statement in split_script([text]):
        before = asdict(counters)
        count = 0
        for count, (row,) in enumerate(_statement_rows(call, statement.text, given, True), 1):
            yield count - 1, row
        if (config or {}).get("statistics", True):
            changed = {
                camel_case(key): value - before[key] for key, value in asdict(counters).items()
            }
            yield -1, {**changed, "rows": count, "time": 0}


def _first_column(context: Context, text: str, given: Parameters) -> Iterator[Any]:
    execution = Execution(context, context.budget, ONE_ROW, CHUNK_ROWS)  # type: ignore[arg-type]
    for row in run_statement(execution, text, given, writes=False):
        yield next(iter(row.values()), None)


@RUNNING.function(
    "apoc.cypher.runFirstColumnMany(statement :: STRING, params :: MAP) :: LIST<ANY>",
    "The first column of a statement that reads, as a list.",
    context=True,
    volatile=True,
)
def first_column(context: Context, text: str, given: Parameters) -> list[Any]:
    return list(_first_column(context, text, given))


@RUNNING.function(
    "apoc.cypher.runFirstColumnSingle(statement :: STRING, params :: MAP) :: ANY",
    "The first value of the first column of a statement that reads.",
    context=True,
    volatile=True,
)
def first_value(context: Context, text: str, given: Parameters) -> Any:
    return next(_first_column(context, text, given), None)
