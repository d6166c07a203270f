"""Runs a script of several statements on a handle, for ``Database.run_script``.

Statements between BEGIN and COMMIT share a transaction, and each other statement commits by itself.
The script stops at the first error, which gets a note that names the line.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from contextlib import ExitStack
from typing import Any

from rayft.client.feedback import with_feedback
from rayft.client.handle_result import Result
from rayft.client.query_runner import QueryOptions, QueryRunner
from rayft.client.script_steps import script_steps
from rayft.client.transaction import Transaction


def run_script(runner: QueryRunner, script: str, parameters: Mapping[str, Any]) -> Result:
    """Run the statements in turn, and return the last one's result."""
    steps = script_steps(script)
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
                    transaction = None
                    begun = 0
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


@with_feedback
def _query(on: Transaction | QueryRunner, text: str, parameters: Mapping[str, Any]) -> Result:
    if isinstance(on, Transaction):
        return on.query(text, parameters)
    return on.run(text, parameters, QueryOptions())


def _where(line: int, begun: int) -> str:
    """Return the note that says where a script has stopped, and what of it is done."""
    before = f"its transaction, which begins in line {begun}," if begun else "it"
    return (
        f"The script stopped at the statement in line {line}. What comes before {before} is done, "
        "and the later statements were not run."
    )
