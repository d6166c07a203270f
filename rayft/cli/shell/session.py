"""Runs the shell's statements and commands, whether typed or read from a script.

A ``ShellSession`` has parameters, a handle and the open transaction, if any. The handle sends a
statement again after a lost connection, and stops it after Ctrl-C.
"""

import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import nullcontext, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final

from rayft.actors.base.errors import RayftError
from rayft.actors.database.statements.classification import calls_gds, classify, commits_in_batches
from rayft.bolt import status as codes
from rayft.cli.command_client import CommandOutcomeUnknown, Failed, failures
from rayft.cli.shell.changes import COLUMNS, read_changes, visible
from rayft.cli.shell.output import FORMATS
from rayft.client.display.running import indicator
from rayft.client.display.summaries import changes, note_line, notes, plan_text
from rayft.client.display.tables import Row, table_lines
from rayft.client.errors import QueryError
from rayft.client.handle_result import Record, Result
from rayft.client.query_runner import QueryOptions
from rayft.client.schema import schema_tables
from rayft.client.statement_kinds import transaction_keyword
from rayft.client.transaction import Transaction
from rayft.graph.cypher.parser.lexer import placed_tokens
from rayft.graph.cypher.parser.scripts import ScriptStatement, split_script
from rayft.graph.cypher.syntax.literals import cypher_name, shown
from rayft.handle.database import Database

# The time limit for retrying a statement that was not executed because there was no leader.
RETRY_SECONDS_MAX: Final = 30.0
RETRY_PAUSE_SECONDS: Final = 0.5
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

    db: Database
    echo: Callable[[str], None]
    format: str
    chatty: bool  # whether to print the changes and the duration after each statement
    only_reads: bool = False
    width: Callable[[], int] = lambda: 0  # the terminal's width; 0 without a terminal
    parameters: dict[str, Any] = field(default_factory=dict)
    schema_changed: bool = False  # the names for tab completion must be read again
    _transaction: Transaction | None = None
    _depth: int = 0

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open, or has failed and was not yet ended."""
        return self._transaction is not None

    def run(self, statement: ScriptStatement) -> None:
        """Run a Cypher statement or a shell command, and print the result.

        Raises:
            Failed: it was not done; the message says why.
            CommandOutcomeUnknown: it may have been done.
            EndOfShell: the command was ``:exit`` or ``:quit``.
        """
        with failures():
            if statement.is_command:
                self._command(statement.text)
            elif keyword := transaction_keyword(classify(statement.text)):
                self._control(keyword)
            elif len(used := _after_use(statement.text)) == 2 and used[0].upper() == "DATABASE":
                self._use(used[1])  # Memgraph's spelling of :use
            elif len(used) == 1:
                with suppress(QueryError):  # like any error, this one ends an open transaction
                    (self._transaction or self.db).query(statement.text, read=True)
                raise Failed(f"USE must be followed by a query. To switch, type :use {used[0]}")
            else:
                self._query(statement.text)

    def close(self) -> bool:
        """Roll back an open transaction, and return whether there was one."""
        if was_open := self.in_transaction:
            self._control("ROLLBACK")
        return was_open

    def evaluate(self, expression: str) -> Any:
        """Return the value of a Cypher expression, which may use the parameters."""
        is_system = (self.db.name or "").lower() == "system"
        on = self.db.use(None) if is_system else self._transaction or self.db
        return on.query(f"RETURN {expression} AS value", self.parameters, read=True).single()[0]

    # ----------------------------------------------------------------- queries

    def _query(self, text: str) -> None:
        begun = time.monotonic()
        count = [0]
        with indicator() if self.chatty and sys.stderr.isatty() else nullcontext():
            result = self._start(text)
        try:
            if result.fields and text[:7].upper() != "EXPLAIN":
                self._print(result.fields, _counted(result, count))
        except KeyboardInterrupt as interrupt:
            result._abandon()
            if not (self.in_transaction or self.only_reads):
                interrupt.add_note("If the query has written something, that is committed.")
            raise
        summary = result.consume()
        self.schema_changed |= bool(summary.get("stats"))
        if self.chatty:
            self._summarize(summary, count[0] if result.fields else None, begun)

    def _start(self, text: str) -> Result:
        """Send a query. Outside a transaction, retry it while the cluster has no leader."""
        if self._transaction is not None:
            return self._transaction._run(text, self.parameters, QueryOptions(self.only_reads))
        # The rows that precede an error are printed, so the handle must not wait for them all.
        send = partial(self.db._stream, text, self.parameters, read=self.only_reads)
        if commits_in_batches(text) or calls_gds(text):  # a part of it may outlast its failure
            with suppress(QueryError):  # the statement may name another database
                self._start("CALL db.ping()").consume()
            return send()
        deadline = time.monotonic() + RETRY_SECONDS_MAX
        while True:
            try:
                return send()
            except QueryError as error:
                if error.code != codes.DATABASE_UNAVAILABLE or time.monotonic() > deadline:
                    raise
            time.sleep(RETRY_PAUSE_SECONDS)

    def _control(self, keyword: str) -> None:
        """Begin, commit or roll back the shell's transaction, as ``keyword`` says."""
        if keyword == "BEGIN":
            if self.in_transaction:
                raise Failed("A transaction is open already; :commit or :rollback ends it.")
            begun = self.db.transaction(read=self.only_reads)
            begun._begin()
            self._transaction = begun
            return
        transaction = self._transaction
        self._transaction = None
        if transaction is None:
            raise Failed("There is no open transaction; :begin begins one.")
        if keyword == "COMMIT":
            transaction.commit()
        else:
            transaction.rollback()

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

    # ----------------------------------------------------------------- commands

    def _command(self, text: str) -> None:
        word, _, rest = text.partition(" ")
        rest = rest.strip()
        match word.lower():
            case ":begin" | ":commit" | ":rollback":
                self._control(word[1:].upper())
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
        schema = (self._transaction or self.db).schema()
        tables = list(schema_tables(schema))
        for title, heads, rows in tables:
            self._print([title, *heads], rows)
        if not tables:
            self.echo(str(schema))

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
        used, _, branch_in_use = (self.db.name or "").partition("@")
        parent, _, name = (text.rstrip("; ").strip("`") or branch_in_use).rpartition("@")
        if not name:
            raise Failed("Name a branch, as in :changes trial. SHOW BRANCHES lists them.")
        # The name is resolved now, since an alias or the home database may change before the merge.
        info = self.db.use(parent or used or None).query("CALL db.info() YIELD name", read=True)
        parent = info.single()["name"]
        found = read_changes(self.db.use(f"{parent}@{name}"), parent, name.lower())
        if self.format in ("csv", "json"):
            print("\n".join(map(visible, found.summary())), file=sys.stderr)
            self._print(COLUMNS, found.rows(repeats=True))
            print("\n".join(map(visible, found.remarks())), file=sys.stderr)
            return
        width = self.width() or _CHANGES_WIDTH
        rows = found.rows(repeats=False)
        table = table_lines(COLUMNS, rows, width, visible, word_width_max=width // 5)
        for line in found.summary():
            self.echo(visible(line))
        if found.counts:
            for line in table:
                self.echo(line)
        for line in found.remarks():
            self.echo(visible(line))

    def _use(self, name: str) -> None:
        if self.in_transaction:
            raise Failed("A transaction is open; :commit or :rollback ends it.")
        other = self.db.use(name.rstrip("; ").strip("`") or None)
        other.query("CALL db.ping()", read=self.only_reads).consume()
        self.db = other
        self.schema_changed = True

    def home_database(self) -> str:
        """Ask for the name of the user's home database; empty if there is no answer."""
        with suppress(RayftError):
            for row in self.db.use("system").query("SHOW HOME DATABASE YIELD name", read=True):
                return str(row["name"])
        return ""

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
        name = text[:end]
        rest = text[end:]
    rest = rest.strip()
    value = rest.removeprefix("=>") if rest.startswith("=>") else rest.removeprefix(":")
    if not name or not value.strip():
        raise Failed("A parameter is set by :param name => value, such as :param limit => 10")
    return name, value.strip()


def _counted(rows: Iterable[Record], count: list[int]) -> Iterator[Row]:
    for row in rows:
        count[0] += 1
        yield row.values()
