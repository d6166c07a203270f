"""Splits a Cypher script into its statements, and checks where its transactions begin and end.

The ``run_script`` methods call this before they run anything. So a script with an unmatched BEGIN
or COMMIT, or with a command of the shell, is refused as a whole.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from rayft.actors.database.statements.classification import classify
from rayft.client.statement_kinds import transaction_keyword
from rayft.graph.cypher.parser.scripts import ScriptStatement, split_script

# Maps each spelling of a transaction command to its keyword: the shell's ``:begin``, Memgraph's
# ``BEGIN``, and so on.
_WORDS: Final = {
    spelling: word
    for word in ("begin", "commit", "rollback")
    for spelling in (word, f":{word}", f"{word} transaction")
}


def script_steps(script: str, *, in_transaction: bool = False) -> list[tuple[str, ScriptStatement]]:
    """Return the (keyword, statement) pairs of a script. Raises ``TypeError`` or ``ValueError``.

    The keyword is "begin", "commit" or "rollback", or empty for an ordinary statement. A script
    that runs ``in_transaction`` may have no keyword.
    """
    if not isinstance(script, str):
        raise TypeError(
            "the script must be a string of Cypher; to run a file, such as schema.cypher, use "
            "import_files"
        )
    steps = list(_steps(script))
    if all(word for word, _ in steps):
        raise ValueError("the script has no statement")
    for word, statement in steps:
        if word and in_transaction:
            raise _refused(statement.line, "a transaction is open already")
    return steps


def _steps(script: str) -> Iterator[tuple[str, ScriptStatement]]:
    begun = 0  # the line on which the open transaction began, or 0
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
        if word == "begin":
            if begun:
                raise _refused(statement.line, "a transaction is open already")
            begun = statement.line
        elif word:
            if not begun:
                raise _refused(statement.line, "no transaction is open")
            begun = 0
        yield word, statement
    if begun:
        raise _refused(begun, "the transaction that begins here is never committed")


def _refused(line: int, reason: str) -> ValueError:
    return ValueError(f"line {line} of the script: {reason}. Nothing was done.")
