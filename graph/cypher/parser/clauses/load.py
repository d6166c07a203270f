"""Parses LOAD CSV in the syntax of Neo4j or Memgraph, and rewrites it to a procedure call.

::

    LOAD CSV [WITH HEADERS] FROM file AS row [FIELDTERMINATOR ';']
    LOAD CSV FROM file (WITH | NO) HEADER
        [IGNORE BAD] [DELIMITER ';'] [QUOTE '|'] [NULLIF ''] AS row

``linenumber()`` and ``file()`` read hidden columns of that call. Each later WITH passes these
columns on, until one aggregates. Where the columns are not in scope, both functions return null.

``parser`` is the cursor over the tokens (``parser/base.py``). ``at`` is the index of the next
token, and ``kinds[at]`` its kind. ``accept`` consumes a token if it matches, and ``expect`` insists
on it.
"""

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rayft.graph.cypher.syntax import (
    CallProcedure,
    Expression,
    Literal,
    Projection,
    ProjectionItem,
    Variable,
)
from rayft.graph.cypher.syntax.clauses import LOAD_CSV
from rayft.graph.cypher.syntax.replacements import FILES
from rayft.graph.cypher.syntax.trees import is_aggregate, walk

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.expressions import ExpressionParser
    from rayft.graph.cypher.parser.parser import Parser


# Maps each function to the hidden column that it reads. The leading space keeps these names apart
# from the client's variables.
CSV_FUNCTION_COLUMNS: Final = {"linenumber": " linenumber", "file": " file"}

_ENDS = ("EOF", ";", "}", "UNION")


def read_load_csv(parser: Parser) -> CallProcedure | None:
    """Parse a LOAD CSV clause if one is next."""
    begin = parser.at
    if not parser.accept_word("LOAD"):
        return None
    if not parser.accept_word("CSV"):
        word = parser.values[parser.at].upper()
        if word in ("FROM", "WITH", "PARQUET", "JSONL"):  # Kuzu's and Memgraph's forms of LOAD
            parser.error(f"There is no LOAD {word}: {FILES}")
        parser.fail("CSV")
    headers = parser.accept("WITH")
    if headers and not parser.accept_word("HEADERS"):
        parser.fail("HEADERS")
    if not parser.accept_word("FROM"):
        parser.fail("FROM" if headers else "WITH HEADERS", "FROM")
    file = parser.expression()
    delimiter: Expression = Literal(",")
    quote: Expression = Literal('"')
    null_text: Expression = Literal("")
    ignore_bad = False
    memgraph = not headers and (parser.accept("WITH") or parser.accept_word("NO"))
    if memgraph:
        headers = parser.kinds[parser.at - 1] == "WITH"
        parser.expect_word("HEADER")
        ignore_bad = parser.accept_word("IGNORE")
        if ignore_bad and not parser.accept_word("BAD"):
            parser.fail("BAD")
        delimiter = _option(parser, "DELIMITER", delimiter)
        quote = _option(parser, "QUOTE", quote)
        null_text = _option(parser, "NULLIF", Literal(None))
    parser.expect("AS", "an operator")
    variable = parser.name("a variable")
    if not memgraph:
        delimiter = _option(parser, "FIELDTERMINATOR", delimiter)
    if parser.kinds[parser.at] in _ENDS:
        parser.error("A query cannot end with LOAD CSV: continue with RETURN, CREATE, MERGE, ...")
    arguments = (file, Literal(headers), delimiter, quote, null_text, Literal(ignore_bad))
    # The hidden columns are made only if the statement has a call of their function anywhere.
    words = zip(parser.tokens.values, parser.kinds[1:], strict=False)
    called_names = {value.lower() for value, follows in words if follows == "("}
    parser.csv_functions = tuple(name for name in CSV_FUNCTION_COLUMNS if name in called_names)
    columns = (
        ("row", variable),
        *((name, CSV_FUNCTION_COLUMNS[name]) for name in parser.csv_functions),
    )
    return CallProcedure(LOAD_CSV, arguments, columns, None, position=parser.starts[begin])


def csv_function_value(parser: ExpressionParser, function: str, position: int) -> Expression:
    """The expression for ``linenumber()`` or ``file()`` at the current position."""
    if function in parser.csv_functions:
        return Variable(CSV_FUNCTION_COLUMNS[function], position=position)
    return Literal(None, position=position)


def with_csv_columns(parser: Parser, projection: Projection) -> Projection:
    """Add the hidden columns for ``linenumber()`` and ``file()`` to a WITH's projection."""
    if not parser.csv_functions or projection.star:
        return projection
    expressions = (part for item in projection.items for part in walk(item.expression))
    if projection.distinct or any(map(is_aggregate, expressions)):
        parser.csv_functions = ()
        return projection
    names = (CSV_FUNCTION_COLUMNS[function] for function in parser.csv_functions)
    passed = tuple(ProjectionItem(Variable(name), name, False) for name in names)
    return replace(projection, items=projection.items + passed)


def _option(parser: Parser, word: str, usual: Expression) -> Expression:
    return parser.expression() if parser.accept_word(word) else usual
