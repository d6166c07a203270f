"""Runs the shell's statements and commands, whether typed or read from a script.

A ``ShellSession`` has parameters, a database and at most one open transaction. A statement that
fails aborts the open transaction. Later statements are refused until ``:rollback`` or ``:commit``,
so no part of a transaction is ever done on its own.
"""

import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import nullcontext
from dataclasses import dataclass, field
from itertools import chain, islice
from pathlib import Path
from typing import Any, Final
from uuid import uuid4

import neo4j
from neo4j.exceptions import DriverError, Neo4jError

from rayft.bolt import status as codes
from rayft.cli.command_client import CommandOutcomeUnknown, Failed
from rayft.cli.shell.changes import COLUMNS, read_changes, visible
from rayft.cli.shell.interruption import Interrupted, Interruption
from rayft.cli.shell.output import FORMATS
from rayft.client.display.running import indicator
from rayft.client.display.summaries import changes, note_line, notes, plan_text
from rayft.client.display.tables import Row, table_lines
from rayft.client.errors import QueryError
from rayft.client.schema import read_schema, schema_tables
from rayft.graph.cypher.parser.lexer import placed_tokens
from rayft.graph.cypher.parser.scripts import ScriptStatement, split_script
from rayft.graph.cypher.syntax.literals import cypher_name, shown

# The time limit for retrying a statement that was not executed because there was no leader.
RETRY_SECONDS_MAX: Final = 30.0
RETRY_PAUSE_SECONDS: Final = 0.5
FETCH_ROWS: Final = 1_000
SOURCES_DEPTH_MAX: Final = 20  # the nesting limit for scripts that run scripts
_CHANGES_WIDTH: Final = 120  # the width of the table of changes without a terminal
_PIECE_CHARS: Final = 1 << 16

COMMANDS: Final = {
    ":begin": "begin a transaction",
    ":commit": "commit the open transaction",
    ":rollback": "roll back the open transaction",
    ":param": ":param x => 1 + 2 sets the parameter $x; :param {x: 1, y: 2} sets several; "
    ":param clear forgets all",
    ":params": "show the parameters",
    ":schema": "show the labels, relationship types, indexes and constraints",
    ":changes": ":changes NAME shows what a branch has changed, and how to merge exactly that; "
    "without a name, the branch in use",
    ":source": ":source FILE runs a script",
    ":use": ":use NAME changes the database, :use neo4j@trial goes to a branch, and "
    ":use neo4j@2026-12-26T14:05:00Z to the past; without a name, to your home database",
    ":help": "show this list",
    ":exit": "leave; so do :quit and Ctrl-D",
}


class EndOfShell(Exception):
    """The user has asked to leave the shell with ``:exit``."""


@dataclass
class ShellSession:
    """The state of one shell: parameters, database and open transaction. ``echo`` prints."""

    driver: neo4j.Driver
    echo: Callable[[str], None]
    format: str
    chatty: bool  # whether to print the changes and the duration after each statement
    database: str | None = None
    access_mode: str = neo4j.WRITE_ACCESS
    width: Callable[[], int] = lambda: 0  # the terminal's width; 0 without a terminal
    parameters: dict[str, Any] = field(default_factory=dict)
    schema_changed: bool = False  # the names for tab completion must be read again
    _session: neo4j.Session | None = None
    _transaction: neo4j.Transaction | None = None
    _spoilt: bool = False  # a statement of the open transaction has failed
    _depth: int = 0
    _metadata: dict[str, str] = field(default_factory=lambda: {"shell": uuid4().hex})

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open, including one that has failed and was not yet ended."""
        return self._transaction is not None or self._spoilt

    def run(self, statement: ScriptStatement) -> None:
        """Run a Cypher statement or a shell command, and print the result.

        Raises:
            Failed: it was not done; the message says why.
            CommandOutcomeUnknown: it may have been done.
            EndOfShell: the command was ``:exit`` or ``:quit``.
        """
        try:
            if statement.is_command:
                self._command(statement.text)
            elif keyword := _transaction_keyword(statement.text):
                self._command(f":{keyword}")
            elif len(used := _after_use(statement.text)) == 2 and used[0].upper() == "DATABASE":
                self._use(used[1])  # Memgraph's spelling of :use
            elif len(used) == 1:
                self._spoil()
                raise Failed(f"USE must be followed by a query. To switch, type :use {used[0]}")
            else:
                self._query(statement.text)
        except (Neo4jError, DriverError, Interrupted) as error:
            raise self._failure(error) from None
        except QueryError as error:
            raise Failed(error.message) from None

    def close(self) -> bool:
        """Close the session, and return whether an open transaction was rolled back."""
        was_open = self.in_transaction
        try:
            self._rollback()
            if self._session is not None:
                self._session.close()
        except Neo4jError, DriverError:
            pass  # closing the connection rolls the transaction back
        self._session = None
        return was_open

    def evaluate(self, expression: str) -> Any:
        """The value of a Cypher expression, which may use the parameters."""
        query = neo4j.Query(f"RETURN {expression} AS value")
        database = None if (self.database or "").lower() == "system" else self.database
        with self.driver.session(database=database) as session:
            return session.run(query, self.parameters).single(strict=True)["value"]

    # ----------------------------------------------------------------- queries

    def _query(self, text: str) -> None:
        if self._spoilt:
            raise Failed(
                "This was not run, because a statement before it in the same transaction has "
                "failed. :rollback ends the transaction."
            )
        begun = time.monotonic()
        count = [0]
        with Interruption(self.driver, self._metadata) as interruption:
            with indicator() if self.chatty and sys.stderr.isatty() else nullcontext():
                result = self._start(text)
                columns = result.keys()
                result.peek()  # the indicator must be gone before the first row is printed
            try:
                if columns and text[:7].upper() != "EXPLAIN":
                    self._print(columns, _counted(interruption.watch(result), count))
            except Interrupted:
                result.consume()
                raise
            summary = result.consume()
        counters = summary.counters
        self.schema_changed |= counters.contains_updates or counters.contains_system_updates
        if self.chatty:
            self._summarize(summary.metadata, count[0] if columns else None, begun)

    def _summarize(self, summary: Mapping[str, Any], rows: int | None, begun: float) -> None:
        """Print the plan, the warnings and the counts. ``rows`` is None without columns."""
        for line in filter(None, [plan_text(summary), *map(note_line, notes(summary))]):
            self.echo(line)
        parts = [] if rows is None else [f"{rows:,} row{'' if rows == 1 else 's'}"]
        seconds = time.monotonic() - begun
        took = f"{seconds * 1000:.0f} ms" if seconds < 10 else f"{seconds:.1f} s"
        self.echo(f"{', '.join(parts + changes(summary)) or 'done'} ({took})")

    def _print(self, columns: Iterable[str], rows: Iterable[Row]) -> None:
        for line in FORMATS[self.format](tuple(columns), rows, self.width()):
            self.echo(line)

    def _start(self, text: str) -> neo4j.Result:
        """Send a query. Outside a transaction, retry it while the cluster has no leader."""
        if self._transaction is not None:
            return self._transaction.run(text, self.parameters)
        query = neo4j.Query(text, metadata=self._metadata)
        deadline = time.monotonic() + RETRY_SECONDS_MAX
        while True:
            try:
                return self._opened().run(query, self.parameters)
            except Neo4jError as error:
                if error.code != codes.DATABASE_UNAVAILABLE or time.monotonic() > deadline:
                    raise
            time.sleep(RETRY_PAUSE_SECONDS)

    def _opened(self) -> neo4j.Session:
        if self._session is None:
            self._session = self.driver.session(
                database=self.database,
                default_access_mode=self.access_mode,
                fetch_size=FETCH_ROWS,
            )
        return self._session

    def _spoil(self) -> None:
        if self._transaction is not None:
            self._rollback()
            self._spoilt = True

    def _failure(self, error: Exception) -> Failed | CommandOutcomeUnknown:
        self._spoil()
        if isinstance(error, Interrupted):
            return Failed("The query was ended by Ctrl-C.")
        if isinstance(error, Neo4jError):
            message = error.message or str(error)
            if error.code == codes.COMMIT_OUTCOME_UNKNOWN:
                return CommandOutcomeUnknown(message)
            return Failed(message)
        if self._session is not None:
            self._session.close()
            self._session = None
        return CommandOutcomeUnknown(
            f"the connection was lost ({error}). It is unknown whether the statement was done."
        )

    # ----------------------------------------------------------------- commands

    def _command(self, text: str) -> None:
        word, _, rest = text.partition(" ")
        rest = rest.strip()
        match word.lower():
            case ":begin":
                self._begin()
            case ":commit":
                self._commit()
            case ":rollback":
                if not self.in_transaction:
                    raise Failed("There is no open transaction; :begin begins one.")
                self._rollback()
            case ":param" | ":params":
                self._parameter(rest)
            case ":schema":
                self._schema()
            case ":changes":
                self._changes(rest)
            case ":source":
                self._source(rest)
            case ":use":
                self._use(rest)
            case ":help":
                self._help()
            case ":exit" | ":quit":
                raise EndOfShell
            case _:
                raise Failed(f"There is no command {word}. :help lists them.")

    def _schema(self) -> None:
        def read(text: str) -> list[neo4j.Record]:
            try:
                return list((self._transaction or session).run(text))
            except Neo4jError as error:
                if self._transaction is not None:
                    raise
                raise QueryError(error.code or "", error.message or "") from None

        with self._reading(self.database) as session:
            schema = read_schema(read)
        tables = list(schema_tables(schema))
        for title, heads, rows in tables:
            self._print([title, *heads], rows)
        if not tables:
            self.echo(str(schema))

    def _begin(self) -> None:
        if self.in_transaction:
            raise Failed("A transaction is open already; :commit or :rollback ends it.")
        self._transaction = self._opened().begin_transaction(metadata=self._metadata)

    def _commit(self) -> None:
        if self._spoilt:
            self._spoilt = False
            raise Failed(
                "Nothing was committed, because a statement of the transaction has failed."
            )
        if self._transaction is None:
            raise Failed("There is no open transaction; :begin begins one.")
        transaction, self._transaction = self._transaction, None
        transaction.commit()

    def _rollback(self) -> None:
        transaction, self._transaction, self._spoilt = self._transaction, None, False
        if transaction is not None:
            try:
                transaction.close()
            except Neo4jError, DriverError:
                pass  # the server rolls it back anyway

    def _parameter(self, text: str) -> None:
        if not text or text in ("list", "get"):
            for name, value in sorted(self.parameters.items()):
                self.echo(f":param {cypher_name(name)} => {shown(value)}")
        elif text == "clear":
            self.parameters.clear()
        elif text.startswith("{"):
            self.parameters.update(self.evaluate(text))
        else:
            name, value = _assignment(text)
            self.parameters[name] = self.evaluate(value)

    def _changes(self, text: str) -> None:
        used, _, branch_in_use = (self.database or "").partition("@")
        parent, _, name = (text.rstrip("; ").strip("`") or branch_in_use).rpartition("@")
        if not name:
            raise Failed("Name a branch, as in :changes trial. SHOW BRANCHES lists them.")
        # The name is resolved now, since an alias or the home database may change before the merge.
        with self._reading(parent or used or None) as session:
            parent = session.run("CALL db.info() YIELD name").single(strict=True)["name"]
        with self._reading(f"{parent}@{name}") as session:
            found = read_changes(session, parent, name.lower())
        if self.format in ("csv", "json"):
            print("\n".join(map(visible, found.summary())), file=sys.stderr)
            lines = FORMATS[self.format](COLUMNS, found.rows(repeats=True), 0)
            for line in lines:
                self.echo(line)
            print("\n".join(map(visible, found.remarks())), file=sys.stderr)
            return
        width = self.width() or _CHANGES_WIDTH
        rows = found.rows(repeats=False)
        table = table_lines(COLUMNS, rows, width, visible, word_width_max=width // 5)
        summary = map(visible, found.summary())
        for line in chain(summary, table if found.counts else (), map(visible, found.remarks())):
            self.echo(line)

    def _reading(self, database: str | None) -> neo4j.Session:
        """Open a further session, which sees all that this shell has committed."""
        bookmarks = (
            None if self._session is None or self.in_transaction else self._session.last_bookmarks()
        )
        return self.driver.session(
            database=database, default_access_mode=neo4j.READ_ACCESS, bookmarks=bookmarks
        )

    def _use(self, name: str) -> None:
        if self.in_transaction:
            raise Failed("A transaction is open; :commit or :rollback ends it.")
        self.close()
        before, self.database = self.database, name.rstrip("; ").strip("`") or None
        try:
            self._opened().run("CALL db.ping()").consume()
        except Neo4jError, DriverError:
            self.close()
            self.database = before
            raise
        self.schema_changed = True

    def home_database(self) -> str:
        """Ask for the name of the user's home database; empty if there is no answer."""
        try:
            with self.driver.session(database="system", default_access_mode="READ") as session:
                row = session.run("SHOW HOME DATABASE YIELD name").peek()
        except Neo4jError, DriverError:
            return ""
        return str(row["name"]) if row else ""

    def _help(self) -> None:
        self.echo("A statement ends with a semicolon and may have several lines.")
        for name, text in COMMANDS.items():
            self.echo(f"  {name:<10} {text}")
        self.echo("Ctrl-C ends the running query.")

    def _source(self, name: str) -> None:
        path = Path(name.strip("'\"")).expanduser()
        if self._depth >= SOURCES_DEPTH_MAX:
            raise Failed(
                f"{path} was not run: scripts are nested too deeply, or include each other in a "
                "cycle."
            )
        self._depth += 1
        try:
            with path.open(encoding="utf-8-sig") as file:
                for statement in split_script(script_pieces(file)):
                    try:
                        self.run(statement)
                    except (Failed, CommandOutcomeUnknown) as error:
                        where = f"{path}:{statement.line}"
                        raise type(error)(f"{where}: {error.message}") from None
        except (OSError, UnicodeDecodeError) as error:
            raise Failed(f"{path} cannot be read: {error}") from None
        finally:
            self._depth -= 1


def script_pieces(file: Any) -> Iterator[str]:
    """Yield a text file in pieces of whole lines, each of about ``_PIECE_CHARS`` characters."""
    while lines := file.readlines(_PIECE_CHARS):
        yield "".join(lines)


def _transaction_keyword(text: str) -> str:
    """Return BEGIN, COMMIT or ROLLBACK if that is the whole statement; else an empty string."""
    words = [written.upper() for _, written in islice(placed_tokens(text), 3) if written != ";"]
    return words[0] if words in (["BEGIN"], ["COMMIT"], ["ROLLBACK"]) else ""


def _after_use(text: str) -> list[str]:
    """Return the words after a leading USE; none for another statement.

    Tokens that touch form one word, as in ``my-graph``.
    """
    tokens = placed_tokens(text)
    if next(tokens, (0, ""))[1].upper() != "USE":
        return []
    words: list[str] = []
    end = 0
    for start, written in tokens:
        if written != ";":
            words.append(words.pop() + written if start == end else written)
        end = start + len(written) if words else 0
    return words


def _assignment(text: str) -> tuple[str, str]:
    """Split ``x => 1``, or the older forms ``x: 1`` and ``x 1``, into name and expression."""
    if text.startswith("`"):
        name, _, rest = text[1:].partition("`")
    else:
        end = next((i for i, c in enumerate(text) if not (c.isalnum() or c == "_")), len(text))
        name, rest = text[:end], text[end:]
    rest = rest.strip()
    value = rest.removeprefix("=>") if rest.startswith("=>") else rest.removeprefix(":")
    if not name or not value.strip():
        raise Failed("A parameter is set by :param name => value, such as :param limit => 10")
    return name, value.strip()


def _counted(rows: Iterable[neo4j.Record], count: list[int]) -> Iterator[Row]:
    for row in rows:
        count[0] += 1
        yield row.values()
