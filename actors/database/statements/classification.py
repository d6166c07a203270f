"""Classifies a statement's text as a command or an ordinary query.

Queries are cached, so a repeated one costs one lookup. Other text is parsed in full only if its
first words begin a command, or if that is needed to find its USE clauses. Commands may contain
passwords, so only one kind is cached: a single procedure call whose arguments are all parameters.

A *command* is an administrative statement that the gateway executes, such as SHOW SERVERS.
"""

import re
from collections.abc import Callable, Mapping
from enum import Enum, auto
from functools import lru_cache
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final

from rayft._lazy_modules import LazyModule
from rayft.actors.database.databases.directory import DEFAULT_DATABASE
from rayft.actors.database.statements.rules import PROCEDURE_RULES, RULES, StatementRule
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.parser.commands.grammar import opening
from rayft.graph.cypher.parser.lexer import tokenize
from rayft.graph.cypher.parser.use_clauses import UseClauses, find_use_clauses, without_use
from rayft.graph.cypher.syntax.commands import Action, Command, TransactionControl
from rayft.graph.cypher.syntax.gds_names import GDS
from rayft.graph.cypher.syntax.trees import all_nodes
from rayft.graph.errors import CypherError, CypherSyntaxError

if TYPE_CHECKING:
    from rayft.graph.cypher.parser import parser
    from rayft.graph.library.apoc import periodic
else:
    parser = LazyModule("rayft.graph.cypher.parser.parser")
    periodic = LazyModule("rayft.graph.library.apoc.periodic")


# The length limit of a command. A gateway parses commands in its event loop, which must not stall.
COMMAND_CHARS_MAX: Final = 256 * 1024
# The limits of the cache of classified queries, which keep it within 16 MiB.
QUERIES_MAX: Final = 4_096
QUERY_CHARS_MAX: Final = 2_048
# The limit of the cache of procedure calls. Programs repeat only a few, but those very often.
_CALLS_MAX: Final = 64

# The cache: texts that are known to be ordinary queries, with their USE clauses.
_queries: dict[str, UseClauses | None] = {}
# The cache of commands such as ``CALL rayft.changes.wait($since, $seconds)``, by their text.
_calls: dict[str, Command] = {}
# A prefilter: lowercased text without a match has no SHOW TRANSACTIONS or SHOW DATABASES.
_MAY_SHOW: Final = re.compile(r"show(?:\s++\w++)?\s*+(?:transaction|database|/[/*])")
# A prefilter: a lowercased query without a match neither changes the schema nor commits by itself.
_MAY_NEED_ITS_OWN: Final = re.compile(
    r"index|constraint|ttl|trigger|schema|transactions|periodic|drop|alter|\\u"
)
# A prefilter: a lowercased query without a match does not commit in batches.
_MAY_COMMIT: Final = re.compile(r"transactions|periodic|drop|\\u")
# The trigger procedures whose first argument is the name of a database.
_NAMES_DATABASE: Final = re.compile(r"apoc\.trigger\.(install|drop|dropAll|start|stop|show)")
_SCHEMA_PROCEDURE: Final = re.compile(
    r"(apoc\.)?schema\.assert|db\.index\.\w+\.(create|drop)\w*|(@\w+ |apoc\.)trigger.*"
)


class TransactionUse(Enum):
    """Whether a statement can share a transaction, needs its own, or commits several."""

    SHARED = auto()  # the statement can share a transaction with other writes
    OWN = auto()  # the statement is a command, or changes the schema
    SEVERAL = auto()  # the statement commits its work in batches


class Invalid(Action, frozen=True):
    """The action of a text that begins like a command and has a syntax error."""

    error: CypherError


class ProcedureCalls(Action, frozen=True):
    """A query that calls only procedures of ``PROCEDURE_RULES``, and does not use the graph."""

    query: s.Query
    calls: tuple[s.CallProcedure, ...]


class QueryWithTables(Action, frozen=True):
    """A query of the graph with SHOW TRANSACTIONS or SHOW DATABASES among its clauses.

    A server runs it, and the gateway adds the rows of ``tables`` to its parameters.
    """

    tables: frozenset[str]


def classify(text: str) -> Command | None:
    """Parse ``text`` if it is a command; return None for a query that a server runs as it is."""
    if text in _queries:
        return None
    if (command := _calls.get(text)) is not None:
        return command
    use = find_use_clauses(text)
    command = _classify(text if use is None else use.text)
    if len(text) > QUERY_CHARS_MAX:
        return command
    if command is None:
        if len(_queries) >= QUERIES_MAX:
            _queries.clear()  # cachetools takes five times as long for a hit
        _queries[text] = use
    elif _is_call_without_literals(command):
        if len(_calls) >= _CALLS_MAX:
            _calls.clear()
        _calls[text] = command
    return command


def _is_call_without_literals(command: Command) -> bool:
    """Whether a command is nothing but one procedure call, whose arguments are all parameters."""
    action = command.action
    if not isinstance(action, ProcedureCalls):
        return False
    call, *others = (clause for part in action.query.parts for clause in part.clauses)
    if others or not isinstance(call, s.CallProcedure) or call.yields is not None:
        return False
    return all(isinstance(argument, s.Parameter) for argument in call.arguments or ())


def use_clauses(text: str) -> UseClauses | None:
    """Return a statement's USE clauses, from the cache of ``classify`` if possible."""
    try:
        return _queries[text]
    except KeyError:
        return find_use_clauses(text)


def rules_of(command: Command) -> tuple[StatementRule, ...]:
    """The rules for a command or for its procedure calls; empty for invalid text or a query."""
    action = command.action
    if isinstance(action, ProcedureCalls):
        return tuple(PROCEDURE_RULES[call.name.lower()] for call in action.calls)
    return (RULES[type(action)],) if type(action) in RULES else ()


def runs_on_system(text: str) -> bool:
    """Whether a session on the database ``system``, which has no graph, may send a statement."""
    start = opening(text)
    return (
        bool(start.command)
        or start.words[:1] == ("SHOW",)
        or start.procedure.startswith(("dbms.", "rayft.cluster.", "rayft.handle."))
        or start.procedure in ("db.ping", "mg.procedures")
    )


def database_of_triggers(text: str, parameters: Callable[[], Mapping[str, Any]]) -> str:
    """The database that a statement names in its first call of ``apoc.trigger``; empty for none.

    Neo4j requires such calls in the database ``system``. Here they run in the named database.
    """
    # A Unicode escape could hide any word, so a text with one is parsed, too.
    if ("trigger" not in text and "\\u" not in text) or len(text) > COMMAND_CHARS_MAX:
        return ""
    try:
        nodes = all_nodes(parser.parse(text))
    except CypherError:
        # Running the statement in that database reports the error.
        return DEFAULT_DATABASE if "apoc.trigger." in text else ""
    for node in nodes:
        if isinstance(node, s.CallProcedure) and _NAMES_DATABASE.fullmatch(node.name):
            first = node.arguments[0] if node.arguments else None
            name = first.value if isinstance(first, s.Literal) else ""
            if isinstance(first, s.Parameter):
                name = parameters().get(first.name)
            return name if isinstance(name, str) else ""
    return ""


def transaction_use(text: str) -> TransactionUse:
    """Classify how a statement uses transactions. For invalid text, the result is arbitrary."""
    if (command := classify(text)) is not None:
        is_query = isinstance(command.action, (QueryWithTables, TransactionControl))
        return TransactionUse.SHARED if is_query else TransactionUse.OWN
    if not _MAY_NEED_ITS_OWN.search(text.lower()):
        return TransactionUse.SHARED
    try:
        statement = parser.parse(without_use(text))
    except CypherError:
        return TransactionUse.OWN
    if not isinstance(statement, s.Query):
        is_schema = isinstance(statement, s.SchemaCommand)
        return TransactionUse.OWN if is_schema else TransactionUse.SHARED
    clauses = [clause for part in statement.parts for clause in part.clauses]
    calls = [clause.name.lower() for clause in clauses if isinstance(clause, s.CallProcedure)]
    if _has_batches(statement):
        return TransactionUse.SEVERAL
    changes_schema = any(map(_SCHEMA_PROCEDURE.fullmatch, calls))
    return TransactionUse.OWN if changes_schema else TransactionUse.SHARED


def calls_gds(text: str) -> bool:
    """Whether a query calls a procedure of ``gds``, which may write in several transactions."""
    try:
        nodes = all_nodes(parser.parse(without_use(text)))
    except CypherError:
        return False
    return any(isinstance(each, s.CallProcedure) and each.name.startswith(GDS) for each in nodes)


def commits_in_batches(text: str) -> bool:
    """Whether a query commits several transactions, and so cannot have an idempotency key.

    The answer is also True for some texts that do not parse here. A newer server may accept them.
    """
    if not _MAY_COMMIT.search(text.lower()):
        return False
    parses = _parses_to_batches if len(text) <= QUERY_CHARS_MAX else _parses_to_batches.__wrapped__
    return parses(text)


@lru_cache(maxsize=QUERIES_MAX)
def _parses_to_batches(text: str) -> bool:
    try:
        statement = parser.parse(without_use(text))
    except CypherError:
        return True
    return isinstance(statement, s.Query) and _has_batches(statement)


def _has_batches(query: s.Query) -> bool:
    clauses = [clause for part in query.parts for clause in part.clauses]
    if any(isinstance(each, s.CallSubquery) and each.transactions for each in clauses):
        return True
    has_calls = any(isinstance(each, s.CallProcedure) for each in clauses)
    return has_calls and periodic.has_periodic_call(query)


def _classify(text: str) -> Command | None:
    """Classify a text that has no USE clause, without the cache."""
    start = opening(text)
    name = start.command
    if name or start.procedure in PROCEDURE_RULES:
        try:
            if len(text) > COMMAND_CHARS_MAX:
                raise CypherSyntaxError(
                    f"A command can have at most {COMMAND_CHARS_MAX} characters."
                )
            statement = parser.parse(text)
        except CypherError as error:
            return Command(Invalid(error), name, text, secret=start.secret)
        if isinstance(statement, Command):
            return statement
        if isinstance(statement, s.Query) and (calls := _procedure_calls(statement)):
            return Command(ProcedureCalls(statement, calls), "", text)
    if _MAY_SHOW.search(text.lower()) and (tables := _tables_shown(text)):
        return Command(QueryWithTables(tables), "", text, version=start.version)
    return None


def _procedure_calls(query: s.Query) -> tuple[s.CallProcedure, ...]:
    """Return a query's procedure calls if the gateway can run the whole query, and else ()."""
    clauses = [clause for part in query.parts for clause in part.clauses]
    calls = tuple(clause for clause in clauses if isinstance(clause, s.CallProcedure))
    has_only_simple_clauses = all(
        isinstance(each, s.CallProcedure | s.With | s.Unwind | s.Return) for each in clauses
    )
    are_all_known = all(call.name.lower() in PROCEDURE_RULES for call in calls)
    return calls if has_only_simple_clauses and are_all_known and query.mode is s.Mode.RUN else ()


def _tables_shown(text: str) -> frozenset[str]:
    """Which of "databases" and "transactions" follow the word SHOW anywhere in the text."""
    try:
        tokens = tokenize(text)
    except CypherError:
        return frozenset()
    words = (value.upper() for value in tokens.values)
    pairs = pairwise(word for word in words if word not in ("ALL", "DEFAULT", "HOME"))
    shown = {what.removesuffix("S").lower() + "s" for show, what in pairs if show == "SHOW"}
    return frozenset(shown & {"databases", "transactions"})
