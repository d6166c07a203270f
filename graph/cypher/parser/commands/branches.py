"""The grammar of commands about branches and about a database's history.

::

    CREATE [OR REPLACE] BRANCH name [IF NOT EXISTS] [FROM database] [AS OF position]
                               [EXPIRES IN n unit]
    RESET BRANCH name [FROM database]
    DROP BRANCH name [IF EXISTS] [FROM database]
    MERGE BRANCH name [INTO database] [AT STATE state | ON CONFLICT KEEP {BRANCH | PARENT}]
    UPDATE BRANCH name [FROM database] [AT STATE state] [ON CONFLICT KEEP {BRANCH | PARENT}]
    SHOW BRANCH STATUS name [FROM database] [YIELD ... | WHERE ...]
    SHOW BRANCH CONFLICTS name [FROM database] [YIELD ... | WHERE ...]
    SHOW BRANCHES [FROM database] [YIELD ... | WHERE ...]

    SHOW PAST [OF database] [YIELD ... | WHERE ...]
    RESET DATABASE name TO position
    REVERT DATABASE name BETWEEN position AND position [IN BRANCH name] [INCLUDING OTHER CLIENTS]
                         [AT STATE state | ON CONFLICT KEEP {PRESENT | PAST}]
    SHOW REVERT CONFLICTS name BETWEEN position AND position [IN BRANCH name]
                          [YIELD ... | WHERE ...]
    ERASE PAST OF database
    ERASE DELETED DATA [FROM database]

A position is a timestamp or a bookmark, as a string or a parameter, or the number of a bookmark.

A function that takes a ``reader`` (``reader.py``) parses what follows the keywords of one ``Form``,
and returns the *action* that the gateway will run. The table at the end pairs keywords with these
functions.
"""

from typing import Final

from rayft.graph.cypher.parser.commands.reader import CommandReader, Form
from rayft.graph.cypher.syntax import commands as c

_WITH_OTHERS: Final = "INCLUDING OTHER CLIENTS"
_SECONDS: Final = {"SECOND": 1, "MINUTE": 60, "HOUR": 3_600, "DAY": 86_400}


def _optional_database(reader: CommandReader, keyword: str = "FROM") -> c.Text | None:
    """Parse ``FROM name``, or a name after another keyword, if that keyword is next."""
    return reader.dashed_name() if reader.accept(keyword) else None


def _branch_name(reader: CommandReader, condition: str) -> tuple[c.Text, c.Text | None, bool]:
    """Parse a branch name. Return it, its parent, and whether ``condition`` was present.

    ``condition`` is a phrase such as IF EXISTS, and may come before or after the parent.
    """
    name = reader.dashed_name()
    has_condition = reader.accept(condition)
    return name, _optional_database(reader), has_condition or reader.accept(condition)


def _create(reader: CommandReader) -> c.Action:
    name, parent, if_not_exists = _branch_name(reader, "IF NOT EXISTS")
    replaces = reader.replaces(if_not_exists)
    as_of = reader.state() if reader.accept("AS OF") else None
    if not reader.accept("EXPIRES IN"):
        return c.CreateBranch(name, parent, replaces, if_not_exists, as_of=as_of)
    count = reader.text() if reader.next_is("parameter") else reader.integer("a whole number")
    unit = reader.expect(*(f"{unit}S" for unit in _SECONDS), *_SECONDS).removesuffix("S")
    return c.CreateBranch(name, parent, replaces, if_not_exists, count, _SECONDS[unit], as_of)


def _merge(reader: CommandReader) -> c.Action:
    name = reader.dashed_name()
    parent = _optional_database(reader, "INTO")
    state = reader.text() if reader.accept("AT STATE") else None
    return c.MergeBranch(name, parent, _conflict_winner(reader), state)


def _update(reader: CommandReader) -> c.Action:
    name = reader.dashed_name()
    parent = _optional_database(reader)
    state = reader.text() if reader.accept("AT STATE") else None
    return c.UpdateBranch(name, parent, _conflict_winner(reader), state)


def _conflict_winner(reader: CommandReader, sides: tuple[str, str] = ("BRANCH", "PARENT")) -> str:
    """Parse an optional ON CONFLICT KEEP, and return the side in lower case, or ""."""
    if not reader.accept("ON CONFLICT"):
        return ""
    reader.expect("KEEP")
    return reader.expect(*sides).lower()


def _reset_database(reader: CommandReader) -> c.Action:
    name = reader.dashed_name()
    reader.expect("TO")
    return c.ResetDatabase(name, reader.state())


def _revert_range(reader: CommandReader) -> tuple[c.Text, c.Text, c.Text, c.Text | None]:
    """Parse a database, two of its states, and the branch that may follow."""
    name = reader.dashed_name()
    reader.expect("BETWEEN")
    before = reader.state()
    reader.expect("AND")
    return name, before, reader.state(), _optional_database(reader, "IN BRANCH")


def _revert(reader: CommandReader) -> c.Action:
    commits = _revert_range(reader)
    with_others = reader.accept(_WITH_OTHERS)
    state = reader.text() if reader.accept("AT STATE") else None
    keep = _conflict_winner(reader, ("PRESENT", "PAST"))
    return c.RevertDatabase(*commits, with_others or reader.accept(_WITH_OTHERS), state, keep)


def _erase(reader: CommandReader) -> c.Action:
    reader.expect("OF")
    return c.ErasePast(reader.dashed_name())


def _erase_deleted(reader: CommandReader) -> c.Action:
    return c.EraseDeletedData(reader.dashed_name() if reader.accept("FROM") else None)


_CREATE: Final = (
    "CREATE [OR REPLACE] BRANCH name [IF NOT EXISTS] [FROM database] "
    "[AS OF '2026-12-26T14:05:00Z'] [EXPIRES IN 2 HOURS]"
)
BRANCH_FORMS: Final = (
    Form("CREATE BRANCH", _create, _CREATE),
    Form("CREATE OR REPLACE BRANCH", _create, _CREATE),
    Form(
        "RESET BRANCH",
        lambda reader: c.ResetBranch(reader.dashed_name(), _optional_database(reader)),
        "RESET BRANCH name [FROM database]",
    ),
    Form(
        "DROP BRANCH",
        lambda reader: c.DropBranch(*_branch_name(reader, "IF EXISTS")),
        "DROP BRANCH name [IF EXISTS] [FROM database]",
    ),
    Form(
        "MERGE BRANCH",
        _merge,
        "MERGE BRANCH name [INTO database] [AT STATE 'state' | ON CONFLICT KEEP {BRANCH | PARENT}]",
    ),
    Form(
        "UPDATE BRANCH",
        _update,
        "UPDATE BRANCH name [FROM database] [AT STATE 'state'] "
        "[ON CONFLICT KEEP {BRANCH | PARENT}]",
    ),
    Form(
        "SHOW BRANCH STATUS",
        lambda reader: c.ShowBranchStatus(reader.dashed_name(), _optional_database(reader)),
        "SHOW BRANCH STATUS name [FROM database] [YIELD ...]",
    ),
    Form(
        "SHOW BRANCH CONFLICTS",
        lambda reader: c.ShowBranchConflicts(reader.dashed_name(), _optional_database(reader)),
        "SHOW BRANCH CONFLICTS name [FROM database] [YIELD ...]",
    ),
    Form(
        "SHOW BRANCHES",
        lambda reader: c.ShowBranches(_optional_database(reader)),
        "SHOW BRANCHES [FROM database] [YIELD ...]",
    ),
    Form(
        "SHOW PAST",
        lambda reader: c.ShowPast(_optional_database(reader, "OF")),
        "SHOW PAST [OF database] [YIELD ...]",
    ),
    Form("RESET DATABASE", _reset_database, "RESET DATABASE name TO '2026-12-26T14:05:00Z'"),
    Form(
        "REVERT DATABASE",
        _revert,
        "REVERT DATABASE name BETWEEN $before AND $after [IN BRANCH name] "
        "[INCLUDING OTHER CLIENTS] [AT STATE 'state' | ON CONFLICT KEEP {PRESENT | PAST}]",
    ),
    Form(
        "SHOW REVERT CONFLICTS",
        lambda reader: c.ShowRevertConflicts(*_revert_range(reader)),
        "SHOW REVERT CONFLICTS name BETWEEN $before AND $after [IN BRANCH name] [YIELD ...]",
    ),
    Form("ERASE PAST", _erase, "ERASE PAST OF database"),
    Form("ERASE DELETED DATA", _erase_deleted, "ERASE DELETED DATA [FROM database]"),
)
