"""What a client can tell about a statement before a server has seen it."""

from __future__ import annotations

import re
from itertools import pairwise
from typing import Final

from rayft.actors.database.statements.classification import (
    QueryWithTables,
    classify,
    commits_in_batches,
    rules_of,
)
from rayft.graph.cypher.parser.lexer import placed_tokens, with_escapes_read
from rayft.graph.cypher.syntax.commands import (
    Command,
    ShowOutcome,
    ShowTransactions,
    TerminateTransactions,
    TransactionControl,
)

# The words with which a read can begin. Schema commands begin with others.
_OPENING: Final = re.compile(
    "BACKUP|CALL|CYPHER|EXPLAIN|FOR|LET|LOAD|MATCH|OPTIONAL|PROFILE|RETURN|SHOW|UNWIND|USE|WITH"
)
_WRITING: Final = re.compile("ALTER|CREATE|DELETE|DROP|FOREACH|INSERT|MERGE|REMOVE|SET|TERMINATE")


def transaction_keyword(command: Command | None) -> str:
    """BEGIN, COMMIT or ROLLBACK; empty for any other statement."""
    action = command and command.action
    return action.keyword if isinstance(action, TransactionControl) else ""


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
    """Whether a statement certainly changes nothing: it has no writing clause and no procedure.

    This looks at tokens, because loading the parser would delay a caller whose time is up.
    """
    if is_changing_command(classify(text)):
        return False
    words = [written.upper() for _, written in placed_tokens(with_escapes_read(text))]
    if not words or not _OPENING.fullmatch(words[0]):
        return False
    # A word after one of these signs is the name of a property or a label.
    keywords = ((a, b) for a, b in pairwise(["", *words]) if a not in (".", ":"))
    return words[0] == "EXPLAIN" or not any(
        _WRITING.fullmatch(word) or (before == "CALL" and word not in ("(", "{"))
        for before, word in keywords
    )


def has_parameter(text: str, name: str) -> bool:
    """Whether a statement refers to the parameter ``name``."""
    spellings = (f"${name}", f"$`{name}`")
    return any(written in spellings for _, written in placed_tokens(text))
