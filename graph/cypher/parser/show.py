"""SHOW commands, in the spellings of Neo4j 5 and of Memgraph.

::

    SHOW [ALL | RANGE | TEXT | ...] INDEX[ES]                                Neo4j
    SHOW [[NODE | REL[ATIONSHIP]] [PROPERTY] UNIQUE[NESS] | EXIST[ENCE] | KEY | PROPERTY TYPE]
         CONSTRAINT[S]                                                       Neo4j
    SHOW [ALL | BUILT IN | USER DEFINED] FUNCTION[S] [EXECUTABLE [BY user]]  Neo4j
    SHOW PROCEDURE[S] [EXECUTABLE ...]    SHOW [ALL] DATABASE[S]             Neo4j
    SHOW [CURRENT] USER[S]                                                   Neo4j
    SHOW SETTING[S] [name, ...]    SHOW CURRENT GRAPH TYPE                   Neo4j
    SHOW INDEX INFO, CONSTRAINT INFO, STORAGE INFO, RAFT INFO, VERSION       Memgraph
    SHOW SCHEMA INFO, NODE_LABELS INFO, EDGE_TYPES INFO, CONFIG, TRIGGERS    Memgraph
    SHOW SERVERS    SHOW INSTANCES    SHOW TRANSACTION OUTCOME    SHOW TTL   ours, and Memgraph's
    ... [YIELD ... [ORDER BY ...] [SKIP ...] [LIMIT ...]] [WHERE ...] [RETURN ...]

A command with YIELD can be a clause among others (``read_show_clause``).

The words before INDEXES and CONSTRAINTS choose rows by their ``type``; the command carries the
types that they allow.

``what`` is the name of the table that a command shows, such as "indexes". Its rows come from the
hidden procedure ``@show indexes`` (``library/procedures/schema_show.py``). The tables in
``CHOSEN_BY`` are known only to the gateway, which passes their rows in as a parameter.
"""

from collections.abc import Collection
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NoReturn

from rayft.graph import gql
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.parser.lexer import ANY_NAMES
from rayft.graph.cypher.syntax.server_tables import CHOSEN_BY, parameter_of
from rayft.graph.cypher.syntax.trees import substitute

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.parser import Parser


_SELECTION_KEYWORDS: Final = frozenset(["YIELD", "WHERE", "RETURN"])
_CLAUSE_KEYWORDS: Final = frozenset(
    ("CALL", "CREATE", "FILTER", "LET", "MATCH", "MERGE", "OPTIONAL", "SHOW", "UNWIND", "WITH")
)
_WORDS_MAX: Final = 8
_NAMES_FOLLOW: Final = [
    [word + plural] for word in ("DATABASE", "SETTING", "TRANSACTION") for plural in ("", "S")
]
_TABLES_BY_WORDS: Final = {
    "CONSTRAINT INFO": "constraint info",
    "CURRENT GRAPH TYPE": "current graph type",
    "CURRENT USER": "current user",
    "DATABASE": "databases",
    "DATABASES": "databases",
    "ALL DATABASES": "databases",
    "EDGE_TYPES INFO": "edge types",
    "INDEX INFO": "index info",
    "INSTANCES": "servers",
    **{
        f"{before}{word}{plural}{after}": what
        for before, word, what in (
            ("", "PROCEDURE", "procedures"),
            ("", "FUNCTION", "functions"),
            ("ALL ", "FUNCTION", "functions"),
            ("BUILT IN ", "FUNCTION", "built in functions"),
            ("USER DEFINED ", "FUNCTION", "user defined functions"),
        )
        for plural in ("", "S")
        for after in ("", " EXECUTABLE", " EXECUTABLE BY CURRENT USER")
    },
    "CONFIG": "config",
    "NODE_LABELS INFO": "node labels",
    "RAFT INFO": "raft info",
    "SCHEMA INFO": "schema info",
    "SETTING": "settings",
    "SETTINGS": "settings",
    "TRIGGER INFO": "triggers",
    "TRIGGERS": "triggers",
    "SERVERS": "servers",
    "SOURCES": "sources",
    "STORAGE INFO": "storage info",
    "TRANSACTION OUTCOME": "transaction outcome",
    "TRANSACTION": "transactions",
    "TRANSACTIONS": "transactions",
    "TTL": "ttl",
    "USERS": "users",
    "VECTOR INDEX INFO": "vector index info",
    "VERSION": "version",
}
# The SHOW commands that can be clauses of a query, besides those of ``server_tables.py``.
_CLAUSES: Final = frozenset(
    [
        "constraints",
        "current graph type",
        "indexes",
        "procedures",
        "settings",
        "functions",
        "built in functions",
        "user defined functions",
    ]
)
# After CYPHER 25, SHOW CONSTRAINTS has more columns, and other names for two types.
CONSTRAINTS_25: Final = "constraints (cypher 25)"
_TYPES_25: Final = {
    "UNIQUENESS": "NODE_PROPERTY_UNIQUENESS",
    "RELATIONSHIP_UNIQUENESS": "RELATIONSHIP_PROPERTY_UNIQUENESS",
}
_INDEX_TYPES: Final = ("FULLTEXT", "LOOKUP", "POINT", "RANGE", "TEXT", "VECTOR")
_ENTITIES: Final = {"NODE": "NODE", "REL": "RELATIONSHIP", "RELATIONSHIP": "RELATIONSHIP"}
# Maps the words after NODE or RELATIONSHIP to the constraint types for nodes and relationships.
_CONSTRAINT_TYPES: Final = {
    **dict.fromkeys(
        ("UNIQUE", "UNIQUENESS", "PROPERTY UNIQUE", "PROPERTY UNIQUENESS"),
        ("UNIQUENESS", "RELATIONSHIP_UNIQUENESS"),
    ),
    **dict.fromkeys(
        ("EXIST", "EXISTENCE", "PROPERTY EXIST", "PROPERTY EXISTENCE"),
        ("NODE_PROPERTY_EXISTENCE", "RELATIONSHIP_PROPERTY_EXISTENCE"),
    ),
    "KEY": ("NODE_KEY", "RELATIONSHIP_KEY"),
    "PROPERTY TYPE": ("NODE_PROPERTY_TYPE", "RELATIONSHIP_PROPERTY_TYPE"),
}


def read_show(parser: Parser, mode: s.Mode) -> s.ShowCommand:
    """Parse what follows SHOW."""
    what, types = _read_table_name(parser)
    names = _names(parser, what)
    return replace(read_selection(parser, what, mode), types=types, names=names)


def read_selection(
    parser: Parser, what: str, mode: s.Mode, earlier: Collection[str] = ()
) -> s.ShowCommand:
    """Parse the YIELD, WHERE and RETURN that filter and project a command's rows.

    ``earlier`` are the variables that commands before this one have yielded.
    """
    all_columns = False
    position = parser.starts[parser.at]
    yields: tuple[tuple[str, str], ...] | None = None
    order: s.Projection | None = None
    where: s.Expression | None = None
    returns: s.Projection | None = None
    if parser.accept("YIELD"):
        position = parser.starts[parser.at]
        all_columns = parser.kinds[parser.at] == "*"
        yields = parser.yield_items()
        renamed = tuple(item for item in yields or () if item[0] not in earlier)
        if parser.kinds[parser.at] in ("ORDER", "SKIP", "LIMIT"):
            order = parser.ordering(s.Projection((), True, False, (), None, None))
            keys = [replace(k, expression=_aliased(k.expression, renamed)) for k in order.order_by]
            order = replace(order, order_by=tuple(keys))
        where = _aliased(parser.expression(), renamed) if parser.accept("WHERE") else None
        returns = parser.projection() if parser.accept("RETURN") else None
    elif parser.accept("WHERE"):
        where = parser.expression()
    if yields is None and parser.kinds[parser.at] in _CLAUSE_KEYWORDS:
        _refuse_unnamed(parser, what, all_columns)
    return s.ShowCommand(what, mode, yields, all_columns, order, where, returns, position=position)


def read_show_clause(parser: Parser, position: int) -> s.CallProcedure:
    """Parse SHOW as a clause of a query: ``SHOW INDEXES YIELD name WHERE ...``."""
    begin = parser.at
    what, types = _read_table_name(parser)
    names = _names(parser, what)
    if what not in _CLAUSES and what not in CHOSEN_BY and what != CONSTRAINTS_25:
        parser.error(f"SHOW {what.upper()} cannot be combined with other clauses", at=begin)
    if not parser.accept("YIELD") or parser.kinds[parser.at] == "*":
        _refuse_unnamed(parser, what, parser.kinds[parser.at] == "*")
    yields = parser.yield_items()
    # This WHERE sees only the aliases. A column's original name may be an earlier variable.
    where = parser.expression() if parser.accept("WHERE") else None
    command = s.ShowCommand(what, s.Mode.RUN, yields, False, None, where, None, types, names)
    call = shown_rows(command, yields or (), position)
    if what not in CHOSEN_BY:
        return call
    rows = s.Parameter(parameter_of(what), position=position)
    return replace(call, name=f"@given {what}", arguments=(rows, *(call.arguments or ())))


def _aliased(expression: s.Expression, yields: tuple[tuple[str, str], ...] | None) -> s.Expression:
    """Replace column names by their aliases in the WHERE and ORDER BY of a YIELD."""
    taken = {alias for _, alias in yields or ()}
    hidden = [(column, alias) for column, alias in yields or () if column not in taken]
    return substitute(
        expression, {s.Variable(column): s.Variable(alias) for column, alias in hidden}
    )


def _refuse_unnamed(parser: Parser, what: str, all_columns: bool) -> NoReturn:
    command = f"SHOW {what.partition(' (')[0].upper()}"
    instead = "and not YIELD *" if all_columns else f"as in {command} YIELD name"
    parser.error(
        f"Beside other clauses SHOW needs YIELD with names of columns, {instead}",
        diagnostics=gql.INVALID_YIELD_ALL if all_columns else gql.MISSING_YIELD,
    )


def shown_rows(
    command: s.ShowCommand, yields: tuple[tuple[str, str], ...], position: int
) -> s.CallProcedure:
    """Return a call of the internal procedure that produces the rows of a SHOW command."""
    chosen = command.names or tuple(map(s.Literal, command.types))
    arguments = (s.ListLiteral(chosen),) if chosen else ()
    name = f"@show {command.what}"
    return s.CallProcedure(name, arguments, yields, command.where, position=position)


def _names(parser: Parser, what: str) -> tuple[s.Expression, ...]:
    """Parse the optional names of the rows to show: strings, or lists of strings."""
    at = parser.at
    kind = parser.kinds[parser.at]
    if what not in ("settings", *CHOSEN_BY) or kind in (
        *_SELECTION_KEYWORDS,
        *_CLAUSE_KEYWORDS,
        "EOF",
        ";",
    ):
        return ()
    if what == "databases" and kind in ANY_NAMES:
        parser.at += 1
        return (s.Literal(parser.values[at].lower()),)
    return parser.list_of(parser.expression)


def _read_table_name(parser: Parser) -> tuple[str, tuple[str, ...]]:
    """Parse the words after SHOW. Return the listing's name, and the types to filter it by."""
    begin = parser.at
    words: list[str] = []
    while parser.kinds[parser.at] in ANY_NAMES and len(words) < _WORDS_MAX:
        word = parser.values[parser.at].upper()
        if word in _SELECTION_KEYWORDS or (words and word in _CLAUSE_KEYWORDS):
            break
        words.append(word)
        parser.at += 1
        if words in _NAMES_FOLLOW and parser.values[parser.at].upper() != "OUTCOME":
            break
    if words[-3:-1] == ["EXECUTABLE", "BY"]:
        # Ignore BY user, since every user sees all rows. The column ``mode`` says which right a
        # procedure needs.
        del words[-2:]
    text = " ".join(words)
    if text in ("DEFAULT DATABASE", "HOME DATABASE"):
        return "databases", ("neo4j" if words[0] == "DEFAULT" else "",)
    if text in _TABLES_BY_WORDS:
        return _TABLES_BY_WORDS[text], ()
    if words and words[-1] in ("INDEX", "INDEXES"):
        kind = " ".join(words[:-1])
        if kind in ("", "ALL"):
            return "indexes", ()
        if kind in _INDEX_TYPES:
            return "indexes", (kind,)
        parser.error(f"Expected one of ALL, {', '.join(_INDEX_TYPES)} before INDEXES", at=begin)
    if not words or words[-1] not in ("CONSTRAINT", "CONSTRAINTS"):
        parser.at = begin
        parser.fail(
            "INDEXES",
            "CONSTRAINTS",
            "PROCEDURES",
            "FUNCTIONS",
            "DATABASES",
            "INDEX INFO",
            "CONSTRAINT INFO",
            "RAFT INFO",
            "STORAGE INFO",
        )
    rules = _constraint_types(parser, words[:-1], begin)
    if parser.cypher_version == "25":
        return CONSTRAINTS_25, tuple(_TYPES_25.get(rule, rule) for rule in rules)
    return "constraints", rules


def _constraint_types(parser: Parser, words: list[str], begin: int) -> tuple[str, ...]:
    """The constraint types that the words of SHOW CONSTRAINTS select; empty for all."""
    if words in ([], ["ALL"]):
        return ()
    entity = _ENTITIES.get(words[0])
    found = _CONSTRAINT_TYPES.get(" ".join(words if entity is None else words[1:]))
    if found is None:
        parser.error(
            "Expected UNIQUENESS, EXISTENCE, KEY or PROPERTY TYPE before CONSTRAINTS, "
            "after NODE or RELATIONSHIP if one is meant",
            at=begin,
        )
    return found if entity is None else (found[entity != "NODE"],)
