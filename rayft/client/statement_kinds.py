"""Classifies a statement on the client, before any server has seen it.

``QueryRunner`` and ``TransactionSession`` use these functions to decide whether a statement is
allowed, whether it may be resent after a lost connection, and whether it may have changed data. A
``Command`` is a statement other than a plain Cypher query, such as SHOW SERVERS. It is recognized
by ``classify``, which returns None for a query.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rayft._lazy_modules import LazyModule
from rayft.actors.database.statements.classification import (
    Invalid,
    QueryWithTables,
    classify,
    commits_in_batches,
    rules_of,
    use_clauses,
)
from rayft.graph.cypher import syntax
from rayft.graph.cypher.parser.lexer import placed_tokens
from rayft.graph.cypher.parser.use_clauses import without_use
from rayft.graph.cypher.syntax.commands import (
    BackupDatabase,
    Command,
    ShowOutcome,
    ShowTransactions,
    ShowUserCommands,
    TerminateTransactions,
    TransactionControl,
)
from rayft.graph.cypher.syntax.trees import UPDATING, all_nodes
from rayft.graph.errors import CypherError

if TYPE_CHECKING:
    from rayft.graph.cypher.parser import parser
else:
    parser = LazyModule("rayft.graph.cypher.parser.parser")

# Built-in procedures that only read. Loading the library to ask it would delay a caller whose time
# is up by a second, so a test compares the two. Names that a program might give to a writing
# procedure of its own, such as ``path.create``, are left out.
READING_PROCEDURES: Final = re.compile(
    r"""
      db\.(awaitIndex|awaitIndexes|constraints|indexes|info|labels|ping|propertyKeys)
    | db\.(relationshipTypes|cdc\.\w+|schema\.\w+|index\.\w+\.(query|list)\w+)
    | dbms\.(components|info|listCapabilities|listConfig|queryJmx)
    | apoc\.(algo|coll|meta|neighbors|path|search|text|util)\.[\w.]+
    | apoc\.(case|when|help|convert\.toTree|cypher\.run|cypher\.runTimeboxed|export\.\w+\.query)
    | apoc\.(nodes\.(collapse|cycles|get|group|rels)|schema\.(nodes|relationships))
    | gds\.([\w.]+\.(stream|stats|estimate)|graph\.exists|graph\.list|list|version)
    | algo\.(all_simple_paths|betweenness|bfs|closeness|cover|degree|dfs|fastRP|kCore|knn|leiden)
    | algo\.(labelPropagation|louvain|nodeSimilarity|pageRank|scc|shortestPaths|topologicalSort)
    | algo\.(triangleCount|wcc|yens)
    | rayft\.((arrays|changes|past|search)\.\w+|branch\.diff|import\.sources)
    | (pagerank|\w+_centrality|\w*community_detection|weakly_connected_components)\.get
    | (text_search|vector_search)\.(aggregate|regex_search|search)\w*
    | mg\.(functions|procedures)
    # The parser turns some clauses, such as LOAD CSV and SEARCH, into calls.
    | @(load[ ]csv|list[ ]triggers|(search|show|given)[ ].+|rayft\.search\.\w+)
    """,
    re.VERBOSE,
)
_KEYWORDS: Final = ("BEGIN", "COMMIT", "ROLLBACK")


def transaction_keyword(command: Command | None) -> str:
    """Return BEGIN, COMMIT or ROLLBACK, or an empty string for any other statement."""
    action = command and command.action
    return action.keyword if isinstance(action, TransactionControl) else ""


def attempted_keyword(command: Command | None) -> str:
    """Like ``transaction_keyword``, but also for spellings such as BEGIN TRANSACTION."""
    if command is not None and isinstance(command.action, Invalid) and command.name in _KEYWORDS:
        return command.name
    return transaction_keyword(command)


def is_reading_command(command: Command | None) -> bool:
    """Whether a statement is a command that changes nothing, such as SHOW SERVERS."""
    rules = () if command is None else rules_of(command)
    return bool(rules) and all(rule.read_mode for rule in rules)


def is_changing_command(command: Command | None) -> bool:
    """Whether a statement is a command that changes something, such as DROP DATABASE."""
    return command is not None and not all(rule.read_mode for rule in rules_of(command))


def is_inquiry(command: Command | None) -> bool:
    """Whether a statement only asks about transactions. It is resent without a key of its own."""
    return command is not None and isinstance(command.action, (ShowOutcome, ShowTransactions))


def takes_key(text: str, command: Command | None) -> bool:
    """Whether an idempotency key makes it safe to resend a statement."""
    if command is None or isinstance(command.action, QueryWithTables):
        return not commits_in_batches(text)
    return not isinstance(command.action, TerminateTransactions)


def cannot_write(text: str) -> bool:
    """Whether a statement changes nothing. The answer is False where only the server knows."""
    command = classify(text)
    if command is not None and (rules := rules_of(command)):
        # Some commands, such as TERMINATE TRANSACTIONS, have effects even in read access mode.
        only_shows = isinstance(command.action, (BackupDatabase, ShowUserCommands))
        return only_shows or all(rule.read_mode and not rule.audited for rule in rules)
    try:
        statement = parser.parse(without_use(text))
    except CypherError:  # a newer server may accept the text
        return False
    if isinstance(statement, syntax.Query):
        is_explained = statement.mode is syntax.Mode.EXPLAIN
        return is_explained or not any(map(_may_write, all_nodes(statement)))
    return isinstance(statement, syntax.ShowCommand)


def _may_write(node: object) -> bool:
    if isinstance(node, syntax.CallProcedure):
        return not READING_PROCEDURES.fullmatch(node.name)
    return isinstance(node, UPDATING)


def has_use_clause(text: object) -> bool:
    """Whether a statement may choose its own database. It is False for what is not a string."""
    return isinstance(text, str) and use_clauses(text) is not None


def has_parameter(text: str, name: str) -> bool:
    """Whether a statement refers to the parameter ``name``."""
    spellings = (f"${name}", f"$`{name}`")
    return any(written in spellings for _, written in placed_tokens(text))
