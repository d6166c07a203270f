"""The clause ``USE name``, which may begin a statement or any query inside it.

The engine has one graph, and refuses a clause that names another database than the default one. A
gateway must know the database to route a statement, so it asks the parser to collect these clauses.
"""

from typing import TYPE_CHECKING, Final

from rayft.graph.cypher.parser.lexer import ANY_NAMES

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.parser import Parser


DEFAULT_NAMES: Final = ("neo4j", "memgraph")


def read_use(parser: Parser) -> None:
    """Parse a ``USE name`` clause if one is next. Memgraph's USE DATABASE is not this clause.

    Raises ``CypherSyntaxError`` if the clause names a database other than the default one, and is
    not being collected in ``parser.uses``.
    """
    begin = parser.at
    at = parser.at + 1
    if parser.kinds[begin] != "USE" or _is_command(parser, at):
        return
    parser.at = at
    name = ".".join(parser.list_of(lambda: parser.any_name("the name of a database"), "."))
    following = parser.kinds[parser.at]
    if name.lower() == "graph.byname" and following == "(":
        parser.error("USE graph.byName() needs a composite database: leave USE out here", at=at)
    if name.lower() == "graph.byelementid" and parser.accept("("):
        parser.climb(1)  # parse and ignore the argument: the session's database is used
        parser.expect(")")
    elif parser.uses is not None and (following == "{" or following in ANY_NAMES):
        parser.uses[parser.starts[begin], parser.ends[parser.at - 1]] = name.lower()
        parser.after_use = True
    elif name.lower() not in DEFAULT_NAMES:
        parser.error(
            f"The database '{name}' cannot be reached from here. USE can select another database "
            "only at the start of a query that a client sends",
            at=at,
            detail="DatabaseNotFound",
            code="Neo.ClientError.Database.DatabaseNotFound",
        )


def _is_command(parser: Parser, at: int) -> bool:
    word = parser.tokens.text[parser.starts[at] : parser.ends[at]]
    return word.upper() == "DATABASE" and parser.kinds[at + 1] != "."
