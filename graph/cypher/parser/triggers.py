"""Memgraph's statements about triggers, which become calls (``library/triggers/procedures.py``).

::

    CREATE TRIGGER name [SECURITY DEFINER | INVOKER] [ON [() | -->] CREATE | UPDATE | DELETE]
        BEFORE | AFTER COMMIT EXECUTE query
    DROP TRIGGER name [IF EXISTS]
    ALTER TRIGGER name OWNER TO CURRENT USER | DISCARD BACKLOG | DISCARD ERRORS     (Rayft's own)
"""

from typing import TYPE_CHECKING, Any, Final

from rayft.graph.cypher.syntax import CallProcedure, Literal, Mode, Query, SingleQuery

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.parser import Parser


ALTER_TRIGGER: Final = "@alter trigger"
CREATE_TRIGGER: Final = "@create trigger"
DROP_TRIGGER: Final = "@drop trigger"
# A pseudo-procedure, by which the right to list triggers is checked.
LIST_TRIGGERS: Final = "@list triggers"
_PROCEDURES: Final = {"ALTER": ALTER_TRIGGER, "CREATE": CREATE_TRIGGER, "DROP": DROP_TRIGGER}


def read_trigger_command(parser: Parser, mode: Mode) -> Query | None:
    """Parse CREATE, ALTER or DROP TRIGGER if one is next."""
    begin = parser.at
    verb = next(filter(parser.accept_any, _PROCEDURES), None)
    if verb is None:
        return None
    # In ``CREATE trigger = ...``, the word is a path variable.
    if not parser.accept_word("TRIGGER") or parser.kinds[parser.at] == "=":
        parser.at = begin
        return None
    arguments: list[Any] = [parser.any_name("the name of the trigger")]
    if verb == "CREATE":
        arguments += _definition(parser)
    elif verb == "ALTER":
        arguments.append(_alteration(parser))
    else:
        arguments.append(parser.accept_any("IF") and bool(parser.expect_word("EXISTS")))
    call = CallProcedure(_PROCEDURES[verb], tuple(map(Literal, arguments)), None, None)
    return Query((SingleQuery((call,)),), (), mode)


def _definition(parser: Parser) -> tuple[str, str, str, bool, bool]:
    """Parse the rest of CREATE TRIGGER, as the first fields of a ``TriggerDefinition``."""
    security = parser.expect_word("DEFINER", "INVOKER") if parser.accept_any("SECURITY") else ""
    entity = event = ""
    if parser.accept_any("ON"):
        entity = _entity(parser)
        event = parser.expect_word("CREATE", "UPDATE", "DELETE").lower()
    phase = parser.expect_word("BEFORE", "AFTER")
    parser.expect_word("COMMIT")
    parser.expect_word("EXECUTE")
    start = parser.starts[parser.at]
    parser.options()
    parser.query()
    statement = parser.tokens.text[start : parser.ends[parser.at - 1]]
    return statement, entity, event, phase == "AFTER", security == "INVOKER"


def _alteration(parser: Parser) -> str:
    """Parse the rest of ALTER TRIGGER, and return OWNER, BACKLOG or ERRORS."""
    if parser.expect_word("OWNER", "DISCARD") == "DISCARD":
        return parser.expect_word("BACKLOG", "ERRORS")
    for word in ("TO", "CURRENT", "USER"):
        parser.expect_word(word)
    return "OWNER"


def _entity(parser: Parser) -> str:
    if parser.accept("("):
        parser.expect(")")
        return "node"
    if parser.accept("-"):
        parser.expect("-")
        parser.expect(">")
        return "relationship"
    return ""
