"""The grammar of the commands about transactions.

::

    SHOW TRANSACTION[S] ['id', ...] [YIELD ... | WHERE ...]
    TERMINATE TRANSACTION[S] 'id', ... [YIELD ...]
    SHOW TRANSACTION OUTCOME 'id' [SINCE 'bookmark']
    BEGIN    COMMIT    ROLLBACK                                                    Memgraph

SHOW and TERMINATE may follow one another if each has YIELD, and see what the earlier ones yielded:
``SHOW TRANSACTIONS YIELD transactionId AS t WHERE ... TERMINATE TRANSACTIONS t YIELD message``.

A function that takes a ``reader`` (``reader.py``) parses what follows the keywords of one ``Form``,
and returns the *action* that the gateway will run. The table at the end pairs keywords with these
functions.
"""

from typing import Final

from rayft.graph.cypher.parser.commands.reader import CommandReader, Form
from rayft.graph.cypher.syntax import Variable
from rayft.graph.cypher.syntax import commands as c

_STEP_KEYWORDS: Final = [
    f"{verb} {noun}" for verb in ("SHOW", "TERMINATE") for noun in ("TRANSACTIONS", "TRANSACTION")
]


def _read_steps(reader: CommandReader) -> c.Action | None:
    """Parse one or more SHOW or TERMINATE TRANSACTIONS, each of which is a *step*."""
    steps: list[c.TransactionStep] = []
    keywords: str | None = reader.name
    while keywords is not None:
        ids = _ids(reader)
        selection = reader.selection("transactions")
        steps.append(c.TransactionStep(keywords.startswith("TERMINATE"), ids, selection))
        keywords = next(filter(reader.accept, _STEP_KEYWORDS), None)
    selections = [step.selection for step in steps]
    if len(steps) > 1 and not all(
        each and (each.yields or each.all_columns) for each in selections
    ):
        reader.error(
            "When SHOW and TERMINATE TRANSACTIONS commands are combined, each one needs YIELD"
        )
    if any(step.terminates for step in steps):
        return c.TerminateTransactions(tuple(steps))
    # If more clauses follow, return None, so that the statement is parsed as a query.
    return c.ShowTransactions(tuple(steps)) if reader.at_end() else None


def _ids(reader: CommandReader) -> tuple[c.Text | Variable | None, ...]:
    def one() -> c.Text | Variable | None:
        if reader.accept("NULL"):
            return None
        if reader.next_is("string", "parameter"):
            return reader.text()
        return Variable(str(reader.dashed_name()))

    if reader.at_selection() or reader.next_is("SHOW", "TERMINATE"):
        return ()
    in_brackets = reader.accept("[")
    ids = reader.list_of(one)
    if in_brackets:
        reader.expect("]")
    return ids


def _outcome(reader: CommandReader) -> c.Action:
    return c.ShowOutcome(reader.text(), reader.state() if reader.accept("SINCE") else None)


TRANSACTION_FORMS: Final = (
    Form("SHOW TRANSACTION|TRANSACTIONS", _read_steps, "SHOW TRANSACTIONS ['id', ...] [YIELD ...]"),
    Form("TERMINATE TRANSACTION|TRANSACTIONS", _read_steps, "TERMINATE TRANSACTIONS 'id', ..."),
    Form(
        "SHOW TRANSACTION OUTCOME",
        _outcome,
        "SHOW TRANSACTION OUTCOME 'id' [SINCE 'bookmark']. Both can be parameters",
    ),
    Form("BEGIN|COMMIT|ROLLBACK", lambda reader: c.TransactionControl(reader.name)),
)
