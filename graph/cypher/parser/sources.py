"""Parses DROP SOURCE into the call of a procedure (``library/procedures/source_procedures.py``).

    DROP SOURCE name [TABLE name] [IF EXISTS]

A name may be a string. The loads that name no source have the empty one.
"""

from typing import TYPE_CHECKING, Final

from rayft.graph.cypher import syntax as s

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.parser import Parser

DROP_SOURCE: Final = "@drop source"


def read_drop_source(parser: Parser, mode: s.Mode) -> s.Query | None:
    """Parse DROP SOURCE if it is next, and return the equivalent query."""
    if parser.kinds[parser.at] != "DROP" or parser.values[parser.at + 1].upper() != "SOURCE":
        return None
    parser.at += 2
    source = _name(parser, "the name of the source")
    table = _name(parser, "the name of the table") if parser.accept_any("TABLE") else None
    if_exists = bool(parser.accept_any("IF") and parser.expect_word("EXISTS"))
    return s.Query((s.SingleQuery((drop_call(source, table, if_exists=if_exists),)),), (), mode)


def drop_call(source: str | None, table: str | None, *, if_exists: bool) -> s.CallProcedure:
    """Build the call that drops records. None stands for every source, or every table."""
    arguments = s.Literal(source), s.Literal(table), s.Literal(if_exists)
    return s.CallProcedure(DROP_SOURCE, arguments, None, None)


def _name(parser: Parser, what: str) -> str:
    if parser.kinds[parser.at] != "STRING":
        return parser.any_name(what)
    return str(parser.string().value)
