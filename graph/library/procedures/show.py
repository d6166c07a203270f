"""Rewrites a SHOW command to a query that calls an internal procedure.

The command's YIELD, WHERE and RETURN become clauses of that query, so the engine runs it like any
other. ``schema_show.py`` has the procedures.
"""

from dataclasses import replace

from rayft.graph import gql
from rayft.graph.cypher.parser.lexer import locate, placed
from rayft.graph.cypher.parser.show import shown_rows
from rayft.graph.cypher.syntax import (
    Clause,
    Projection,
    ProjectionItem,
    Query,
    Return,
    ShowCommand,
    SingleQuery,
    Variable,
    With,
)
from rayft.graph.errors import CypherSemanticError


def procedure_name(command: ShowCommand) -> str:
    """The name of the internal procedure behind a SHOW command. No client can register it."""
    return f"@show {command.what}"


def show_query(
    command: ShowCommand, columns: tuple[str, ...], shown: tuple[str, ...] = (), text: str = ""
) -> Query:
    """Rewrite SHOW to ``CALL ... YIELD ... [WITH * ORDER BY ...] WHERE ... RETURN ...``.

    ``shown`` are the default columns without YIELD; empty means all. ``text`` is the statement's
    text, in which errors point to a position.

    Raises:
        CypherSemanticError: YIELD names a column that the command does not have.
    """
    position_text = f" {locate(text, command.position)}" if text else ""
    yields = command.yields or tuple((column, column) for column in columns)
    for column, _ in yields:
        if column not in columns:
            raise CypherSemanticError(
                f"Variable `{column}` not defined: SHOW {command.what.upper()} has the columns"
                f" {', '.join(each for each in columns if each[0] != '@')}{position_text}",
                detail="UndefinedVariable",
                diagnostics=placed(gql.DEFAULT, text, command.position) if text else gql.DEFAULT,
            )
    projection = command.returns
    names = tuple(name for _, name in yields)
    if projection is not None and projection.star:
        # Here RETURN * keeps the column order of YIELD. Elsewhere it sorts the columns by name.
        explicit_names = {item.name for item in projection.items}
        yielded_items = tuple(ProjectionItem(Variable(name), name, True) for name in names)
        star_items = tuple(item for item in yielded_items if item.name not in explicit_names)
        projection = replace(projection, star=False, items=star_items + projection.items)
    if projection is None:
        if command.yields is None and not command.all_columns and shown:
            names = shown
        items = tuple(ProjectionItem(Variable(name), name, True) for name in names)
        projection = Projection(items, False, False, (), None, None)
    rows = shown_rows(command, yields, command.position)
    clauses: tuple[Clause, ...] = (rows, Return(projection))
    if command.order is not None:
        ordered = With(command.order, command.where)
        clauses = (replace(rows, where=None), ordered, Return(projection))
    return Query((SingleQuery(clauses),), (), command.mode)
