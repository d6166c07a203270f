"""Runs a script of several statements for ``run_script`` of a handle or a transaction."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from typing import Any, Final

from rayft.actors.database.statements.classification import classify
from rayft.client.feedback import with_feedback
from rayft.client.handle_result import Result
from rayft.client.query_runner import QueryOptions, QueryRunner
from rayft.client.statement_kinds import transaction_keyword
from rayft.client.transaction import Transaction
from rayft.graph.cypher.parser.scripts import ScriptStatement, split_script

# Maps each spelling of a transaction command to its keyword: the shell's ``:begin``, Memgraph's
# ``BEGIN``, and so on.
_WORDS: Final = {
    spelling: word
    for word in ("begin", "commit", "rollback")
    for spelling in (word, f":{word}", f"{word} transaction")
}


def run_script(runner: QueryRunner, script: str, parameters: Mapping[str, Any]) -> Result:
    """Run the statements in turn, and return the last one's result."""
    steps = _checked_steps(script)
    last = next(statement for word, statement in reversed(steps) if not word)
    transaction: Transaction | None = None
    begun = 0  # the line on which the open transaction began, or 0
    with ExitStack() as stack:
        for word, statement in steps:
            try:
                if word == "begin":
                    transaction = stack.enter_context(Transaction._made(runner, QueryOptions()))
                    begun = statement.line
                elif word and transaction is not None:
                    transaction._end(commit=word == "commit")
                    transaction, begun = None, 0
                else:
                    result = _query(transaction or runner, statement.text, parameters)
                    if statement is not last:
                        result.consume()
                    elif transaction is not None:
                        result._fetch(sys.maxsize)  # the commit would discard unfetched rows
            except BaseException as error:
                error.add_note(_where(statement.line, begun))
                raise
    return result


def run_script_in(transaction: Transaction, script: str, parameters: Mapping[str, Any]) -> Result:
    """Run the statements in a transaction, and return the last one's result."""
    steps = _checked_steps(script)
    for word, statement in steps:
        if word:
            raise _refused(statement.line, "a transaction is open already")
    for _, statement in steps:
        try:
            result = transaction.query(statement.text, parameters)
            if statement is not steps[-1][1]:
                result.consume()
        except BaseException as error:
            transaction._abort()
            error.add_note(
                f"The script stopped at the statement in line {statement.line}, and the "
                "transaction is rolled back."
            )
            raise
    return result


def _checked_steps(script: str) -> list[tuple[str, ScriptStatement]]:
    if not isinstance(script, str):
        raise TypeError(
            "the script must be a string of Cypher; to run a file, such as schema.cypher, use "
            "import_files"
        )
    steps = list(_steps(script))
    if all(word for word, _ in steps):
        raise ValueError("the script has no statement")
    return steps


@with_feedback
def _query(on: Transaction | QueryRunner, text: str, parameters: Mapping[str, Any]) -> Result:
    if isinstance(on, Transaction):
        return on.query(text, parameters)
    return on.run(text, parameters, QueryOptions())


def _where(line: int, begun: int) -> str:
    before = f"its transaction, which begins in line {begun}," if begun else "it"
    return (
        f"The script stopped at the statement in line {line}. What comes before {before} is done, "
        "and the later statements were not run."
    )


def _steps(script: str) -> Iterator[tuple[str, ScriptStatement]]:
    """Yield (keyword, statement) pairs. Raises ``ValueError`` for an invalid script.

    The keyword is "begin", "commit" or "rollback", or empty for an ordinary statement.
    """
    begun = 0
    for statement in split_script([script.removeprefix("\ufeff")]):
        word = _WORDS.get(" ".join(statement.text[:40].lower().split()), "")
        if not (word or statement.is_command):  # a comment may stand beside the keyword
            word = transaction_keyword(classify(statement.text)).lower()
        if statement.is_command and not word:
            raise _refused(
                statement.line,
                f"{statement.text.split()[0]} is a command of the shell (rayft shell), not a "
                "Cypher statement",
            )
        if word and (word == "begin") == bool(begun):
            state = "a transaction is open already" if begun else "no transaction is open"
            raise _refused(statement.line, state)
        if word:
            begun = statement.line if word == "begin" else 0
        yield word, statement
    if begun:
        raise _refused(begun, "the transaction that begins here is never committed")


def _refused(line: int, reason: str) -> ValueError:
    return ValueError(f"line {line} of the script: {reason}. Nothing was done.")
