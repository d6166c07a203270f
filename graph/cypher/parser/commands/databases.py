"""Commands about databases, and those that ``rayft backup`` and ``restore`` send.

::

    CREATE [OR REPLACE] DATABASE name [IF NOT EXISTS] [[SET] DEFAULT LANGUAGE CYPHER 5 | 25]
                                      [[SET] TOPOLOGY ...] [OPTIONS {key: value, ...}]
    ALTER DATABASE name [IF EXISTS] SET GROUP 2
    ALTER DATABASE name [IF EXISTS] SET ACCESS READ ONLY | READ WRITE
                                    SET DEFAULT LANGUAGE CYPHER 5 | 25    SET TOPOLOGY ...
                                    SET OPTION key value                  REMOVE OPTION key
    START | STOP DATABASE name          Memgraph: RESUME | SUSPEND DATABASE name
    DROP DATABASE name [IF EXISTS] [RESTRICT | CASCADE ALIASES] [DESTROY DATA]    Memgraph: [FORCE]
    RENAME DATABASE name TO name
    SHOW [ALL | DEFAULT | HOME] DATABASE[S] [name, ...] [YIELD ... | WHERE ...]

    CREATE [OR REPLACE] ALIAS name [IF NOT EXISTS] FOR DATABASE name
    ALTER ALIAS name [IF EXISTS] SET DATABASE TARGET name
    DROP ALIAS name [IF EXISTS] FOR DATABASE
    SHOW ALIAS[ES] [name] FOR DATABASE[S] [YIELD ... | WHERE ...]

    BACKUP DATABASE    BACKUP LOG
    RESTORE DATABASE BEGIN | PART | END | CANCEL | ACCESS | DENIALS | STATUS

A change of a database may end with ``WAIT [n [SECONDS]]`` or ``NOWAIT``.
``actors/database/statements/restore_statements.py`` has the parameters of BACKUP and RESTORE.

A function that takes a ``reader`` (``reader.py``) parses what follows the keywords of one ``Form``,
and returns the *action* that the gateway will run. The table at the end pairs keywords with these
functions.
"""

from typing import Final

from msgspec import structs

from rayft.graph.cypher.parser.commands.reader import CommandReader, Form
from rayft.graph.cypher.syntax import Parameter
from rayft.graph.cypher.syntax import commands as c

# The names that SHOW DEFAULT and SHOW HOME DATABASE select. "" means the user's home database.
_SHOWN_NAMES: Final = {"DEFAULT": ("neo4j",), "HOME": ("",)}


def _show(reader: CommandReader) -> c.Action:
    names = () if reader.at_selection() else reader.list_of(reader.dashed_name)
    return c.ShowDatabases(_SHOWN_NAMES.get(reader.keywords[1], names))


def _create(reader: CommandReader) -> c.Action:
    name = reader.dashed_name()
    if_not_exists = reader.accept("IF NOT EXISTS")
    action = c.CreateDatabase(name, reader.replaces(if_not_exists), if_not_exists)
    while True:
        is_set = reader.accept("SET")
        if reader.accept("DEFAULT LANGUAGE CYPHER"):
            action = structs.replace(action, language=_language(reader))
        elif reader.accept("TOPOLOGY"):
            _skip_topology(reader)
        elif is_set:
            reader.fail("DEFAULT LANGUAGE", "TOPOLOGY")
        else:
            break
    if reader.accept("OPTIONS"):
        action = structs.replace(action, options=_options(reader))
    _skip_wait(reader)
    return action


def _alter(reader: CommandReader) -> c.Action:
    action = c.AlterDatabase(reader.dashed_name(), reader.accept("IF EXISTS"))
    if reader.accept("SET GROUP"):
        group = reader.integer("the number of a group")
        _skip_wait(reader)
        return c.MoveDatabase(action.name, group, action.if_exists)
    options: list[c.DatabaseOption] = []
    while True:
        clause = reader.expect(
            "SET ACCESS READ",
            "SET DEFAULT LANGUAGE CYPHER",
            "SET OPTION",
            "SET TOPOLOGY",
            "REMOVE OPTION",
        )
        if clause == "SET ACCESS READ":
            action = structs.replace(action, read_only=reader.expect("ONLY", "WRITE") == "ONLY")
        elif clause == "SET DEFAULT LANGUAGE CYPHER":
            action = structs.replace(action, language=_language(reader))
        elif clause == "SET TOPOLOGY":
            _skip_topology(reader)
        else:
            key = reader.parser.any_name("the name of an option")
            options.append((key, _value(reader) if clause == "SET OPTION" else None))
        if not reader.next_is("SET", "REMOVE"):
            break
    _skip_wait(reader)
    return structs.replace(action, options=tuple(options))


def _start_or_stop(reader: CommandReader) -> c.Action:
    name = reader.dashed_name()
    _skip_wait(reader)
    return (
        c.StartDatabase(name) if reader.keywords[0] in ("START", "RESUME") else c.StopDatabase(name)
    )


def _drop(reader: CommandReader) -> c.Action:
    name = reader.dashed_name()
    if_exists = reader.accept("IF EXISTS")
    with_aliases = not reader.accept("RESTRICT") and reader.accept("CASCADE")
    if with_aliases:
        reader.expect("ALIASES", "ALIAS")
    if reader.next_is("DUMP"):
        reader.error(
            "DUMP DATA is not supported: keep a copy with rayft backup, and then drop the database"
        )
    _ = reader.accept("DESTROY DATA") or reader.accept("FORCE")  # both are the default here
    _skip_wait(reader)
    return c.DropDatabase(name, if_exists, with_aliases)


def _rename(reader: CommandReader) -> c.Action:
    name = reader.dashed_name()
    reader.expect("TO")
    return c.RenameDatabase(name, reader.dashed_name())


def _language(reader: CommandReader) -> int:
    version = reader.integer("5 or 25")
    if version not in (5, 25):
        reader.error(f"Invalid Cypher version '{version}'")
    return version


def _options(reader: CommandReader) -> tuple[c.DatabaseOption, ...] | Parameter:
    def option() -> c.DatabaseOption:
        key = reader.parser.any_name("the name of an option")
        reader.expect(":")
        return key, _value(reader)

    if reader.next_is("parameter") and isinstance(parameter := reader.text(), Parameter):
        return parameter
    reader.expect("{")
    options = () if reader.next_is("}") else reader.list_of(option)
    reader.expect("}")
    return options


def _value(reader: CommandReader) -> c.Text | int:
    parser = reader.parser
    if reader.next_is("TRUE", "FALSE"):
        return reader.expect("TRUE", "FALSE") == "TRUE"
    digits = parser.values[parser.at]
    if reader.next_is("integer") and digits.isdecimal() and len(digits) < 19:
        parser.at += 1
        return int(digits)
    return reader.text()


def _skip_topology(reader: CommandReader) -> None:
    """Skip the numbers of primaries and secondaries after TOPOLOGY, which have no effect."""
    while True:
        _ = reader.text() if reader.next_is("parameter") else reader.integer("a number of servers")
        reader.expect("PRIMARIES", "PRIMARY", "SECONDARIES", "SECONDARY")
        if not reader.next_is("integer", "parameter"):
            return


def _skip_wait(reader: CommandReader) -> None:
    """Skip WAIT or NOWAIT, since a change is always complete when its command returns."""
    if not reader.accept("NOWAIT") and reader.accept("WAIT") and not reader.at_end():
        reader.integer("a number of seconds")
        if not reader.at_end():
            reader.expect("SECONDS", "SECOND", "SECS", "SEC")


# --- Aliases --------------------------------------------------------------------------------------


def _create_alias(reader: CommandReader) -> c.Action:
    name = reader.dashed_name()
    if_not_exists = reader.accept("IF NOT EXISTS")
    replaces = reader.replaces(if_not_exists)
    reader.expect("FOR DATABASE")
    return c.CreateAlias(name, _target(reader), replaces, if_not_exists)


def _alter_alias(reader: CommandReader) -> c.Action:
    name = reader.dashed_name()
    if_exists = reader.accept("IF EXISTS")
    reader.expect("SET DATABASE TARGET")
    return c.AlterAlias(name, _target(reader), if_exists)


def _target(reader: CommandReader) -> c.Text:
    target = reader.dashed_name()
    if reader.next_is("AT", "USER", "PASSWORD", "DRIVER", "PROPERTIES"):
        reader.error(
            "An alias can only refer to a database of this cluster, and cannot have properties"
        )
    return target


def _drop_alias(reader: CommandReader) -> c.Action:
    action = c.DropAlias(reader.dashed_name(), reader.accept("IF EXISTS"))
    reader.expect("FOR DATABASE")
    return action


def _show_aliases(reader: CommandReader) -> c.Action:
    name = None if reader.next_is("FOR") else reader.dashed_name()
    reader.expect("FOR DATABASES", "FOR DATABASE")
    return c.ShowAliases(name)


# --- Backups --------------------------------------------------------------------------------------


def _restore(reader: CommandReader) -> c.Action:
    """Refuse RESTORE DATABASE without a step. The forms with a step are longer, and so win."""
    reader.error("RESTORE DATABASE needs the name of a step")


_CREATE: Final = (
    "CREATE [OR REPLACE] DATABASE name [IF NOT EXISTS] [DEFAULT LANGUAGE CYPHER 5 | 25] "
    "[OPTIONS {memoryLimit: '100MB'}]"
)
_ALTER: Final = (
    "ALTER DATABASE name [IF EXISTS], and then SET ACCESS READ ONLY | READ WRITE, SET DEFAULT "
    "LANGUAGE CYPHER 5 | 25, SET OPTION txLogEnrichment 'FULL', or REMOVE OPTION memoryLimit"
)
_CREATE_ALIAS: Final = "CREATE [OR REPLACE] ALIAS name [IF NOT EXISTS] FOR DATABASE target"
_RESTORE: Final = "RESTORE DATABASE BEGIN, PART, END or CANCEL. `rayft restore FILE` does all of it"
DATABASE_FORMS: Final = (
    Form("SHOW [ALL|DEFAULT|HOME] DATABASE|DATABASES", _show, "SHOW DATABASES [name] [YIELD ...]"),
    Form("CREATE DATABASE", _create, _CREATE),
    Form("CREATE OR REPLACE DATABASE", _create, _CREATE),
    Form("ALTER DATABASE", _alter, _ALTER),
    Form("START|STOP|RESUME|SUSPEND DATABASE", _start_or_stop, "START | STOP DATABASE name"),
    Form("DROP DATABASE", _drop, "DROP DATABASE name [IF EXISTS] [CASCADE ALIASES]"),
    Form("RENAME DATABASE", _rename, "RENAME DATABASE name TO new_name"),
    # These forms are secret, because Neo4j's syntax for a remote alias includes a password.
    Form("CREATE ALIAS", _create_alias, _CREATE_ALIAS, secret=True),
    Form("CREATE OR REPLACE ALIAS", _create_alias, _CREATE_ALIAS, secret=True),
    Form("ALTER ALIAS", _alter_alias, "ALTER ALIAS name SET DATABASE TARGET target", secret=True),
    Form("DROP ALIAS", _drop_alias, "DROP ALIAS name [IF EXISTS] FOR DATABASE"),
    Form("SHOW ALIAS|ALIASES", _show_aliases, "SHOW ALIASES FOR DATABASES [YIELD ...]"),
    Form("BACKUP DATABASE", lambda _: c.BackupDatabase()),
    Form("BACKUP LOG", lambda _: c.BackupLog()),
    Form("RESTORE DATABASE", _restore, _RESTORE),
    Form(
        "RESTORE DATABASE BEGIN|END|CANCEL|ACCESS",
        lambda reader: c.RestoreDatabase(reader.keywords[-1]),
    ),
    Form("RESTORE DATABASE PART|STATUS|DENIALS", lambda _: c.RestorePart()),
)
