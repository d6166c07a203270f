"""The audit log: who logged on, who changed users, servers or the schema, and what was refused.

One JSON object a line, in ``log/audit.log`` of the server's data directory. An ``AuditTrail`` sees
each request of one connection after it was answered, and knows which ones belong into the log.
Events in an explicit transaction are written when it ends, together with its outcome.

Passwords are never logged. A statement's text is written only if the statement is valid, because an
invalid one may contain an unquoted password. Strings are masked in queries and in commands about
users, and parameters appear by name. For an invalid statement, only the first keywords are written.

Programs log on many times a second, and repeat forbidden requests. The first such event is written
at once, and the number of repetitions after a minute.
"""

import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from rayft.actors.base.logs import event_file
from rayft.actors.database.auth.users import NAME_CHARS_MAX
from rayft.actors.database.statements.classification import (
    Invalid,
    ProcedureCalls,
    QueryWithTables,
    classify,
    rules_of,
)
from rayft.bolt import status as codes
from rayft.bolt.messages import Begin, Commit, Hello, Logoff, Logon, Reset, Rollback, Route, Run
from rayft.graph.cypher.parser.commands.grammar import opening
from rayft.graph.cypher.parser.lexer import tokenize, with_escapes_read
from rayft.graph.cypher.parser.masking import masked_text
from rayft.graph.cypher.syntax import Mode
from rayft.graph.cypher.syntax.commands import (
    BackupDatabase,
    Command,
    RestoreDatabase,
    TerminateTransactions,
    TransactionControl,
)
from rayft.graph.errors import CypherError

# The number of rotated log files to keep. At 10 MiB each, they hold about 400,000 events.
FILES_KEPT = 10
TEXT_CHARS_MAX = 2_000
REPEATS_SECONDS = 60.0
# The number of distinct events whose repetitions are counted. Further events are all written.
REPEATS_MAX = 1_000
# The maximum number of events buffered for one transaction. Further ones are written at once.
HELD_MAX = 1_000

_SCHEMA_WORDS = ("INDEX", "INDEXES", "CONSTRAINT", "CONSTRAINTS")
# Procedures whose calls the parser treats as CREATE VECTOR INDEX.
_INDEX_PROCEDURES = {
    f"db.index.vector.create{entity}index".lower(): f"CALL db.index.vector.create{entity}Index"
    for entity in ("Node", "Relationship")
}
# Procedures that change the schema, and may be called anywhere in a query.
_SCHEMA_PROCEDURES = (
    "apoc.schema.assert",
    "schema.assert",
    "db.createIndex",
    "db.createNodeKey",
    "db.createUniquePropertyConstraint",
)
_LOG = "BACKUP LOG"
# The commands that operate on the session's database. All other commands name their database
# explicitly, or need none.
_OF_A_GRAPH = (BackupDatabase, RestoreDatabase, ProcedureCalls)


class AuditLog:
    """A gateway's audit log, which counts repeated events. It belongs to the event loop.

    ``write`` is called with each event as it is to appear in the file.
    """

    def __init__(
        self, write: Callable[[dict[str, Any]], None], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._write = write
        self._clock = clock
        # For each event: the time of its first occurrence, and the number of repetitions since.
        self._repeats: dict[tuple[str, ...], tuple[float, int]] = {}

    def note(self, event: Mapping[str, str], *, repeats: bool = False) -> None:
        """Write an event; empty fields are left out.

        With ``repeats``, further identical events are only counted for a while.
        """
        shown = {name: value for name, value in event.items() if value}
        if repeats:
            # The key is the event's names and values in turn, from which ``sweep`` rebuilds it.
            key = tuple(part for item in shown.items() for part in item)
            if key in self._repeats:
                since, count = self._repeats[key]
                self._repeats[key] = since, count + 1
                return
            if len(self._repeats) < REPEATS_MAX:
                self._repeats[key] = self._clock(), 0
        self._write(shown)

    def logged_on(self, host: str, user: str, code: str = "") -> None:
        """Record a login, or its failure with ``code``.

        ``user`` is empty if there is no such user.
        """
        event = {"event": "log on", "outcome": _outcome(code), "code": code, "user": user}
        self.note({**event, "address": host}, repeats=True)

    def sweep(self, *, all_of_them: bool = False) -> None:
        """Write the counts of repeated events that are due.

        Call this every second, and at the end.
        """
        now = self._clock()
        for key, (since, count) in list(self._repeats.items()):
            if all_of_them or now - since >= REPEATS_SECONDS:
                del self._repeats[key]
                if count:
                    event = dict(zip(key[::2], key[1::2], strict=True))
                    self._write({**event, "repeated": count, "seconds": round(now - since)})


def open_audit_log(path: Path, server_id: int, *, rotates: bool = True) -> AuditLog:
    """Open an audit log that writes to a file. Without ``rotates``, another process rotates it."""
    return AuditLog(event_file(path, server_id, FILES_KEPT if rotates else None))


class AuditTrail:
    """Turns one connection's requests into audit events.

    ``address`` is the client's address, and is empty for a Unix socket. Before a request is
    recorded, the caller sets ``impersonated`` to the user whom that request impersonated.
    """

    def __init__(self, log: AuditLog, address: str) -> None:
        self.impersonated = ""
        self._log = log
        self._address = address or "local"
        self._host = address.rpartition(":")[0] or "local"
        self._inside = False  # whether an explicit transaction is open
        self._held: list[dict[str, str]] = []  # the events that wait for the transaction's outcome
        self._archives = False  # whether this connection has already run BACKUP LOG

    def answered(self, request: Any, code: str = "", user: str = "", database: str = "") -> None:
        """Record an answered request. ``code`` is its error code, or empty on success.

        ``user`` is the sender. After a failed login, it is the attempted user name if that user
        exists. ``database`` is the database in which a statement ran, if known.
        """
        if self.impersonated and _shows_impersonation(request, code):
            event = {"event": "impersonate", "outcome": _outcome(code), "code": code, "user": user}
            names = {"impersonated": self.impersonated[:NAME_CHARS_MAX], "address": self._host}
            self._log.note(event | names, repeats=True)
        match request:
            case Hello(auth=None):
                return
            case Hello() | Logon():
                self._log.logged_on(self._host, user, code)
            case Run():
                self.ran(request.query, code, user, database)
            case Begin():
                self._inside = not code
            case Commit():
                self._end(_outcome(code), code)
            case Rollback() | Reset() | Logoff():
                self._end("rolled back")
        if code:
            self._end("rolled back")

    def closed(self) -> None:
        """Record that the connection has closed, which rolls its transaction back."""
        self._end("rolled back")

    def ran(self, text: str, code: str, user: str = "", database: str = "") -> None:
        """Record a statement that was answered, if it is of a kind that is audited."""
        command = classify(text)
        if command and isinstance(command.action, QueryWithTables):
            command = None
        if command and isinstance(command.action, TransactionControl):
            keyword = command.action.keyword
            self._inside = keyword == "BEGIN" and not code
            if keyword != "BEGIN":
                self._end(_outcome(code) if keyword == "COMMIT" else "rolled back", code)
            return
        # The event's name, or "" for a statement that is audited only if it is refused.
        event_name = _command_event(command) if command else _schema_event(text)
        is_refused = code.startswith("Neo.ClientError.Security.")
        if not event_name and not is_refused:
            return
        if event_name == _LOG and not code:
            if self._archives:  # BACKUP LOG runs every few seconds, so only its first run is logged
                return
            self._archives = True
        event = {
            "event": event_name or (command and command.name) or "query",
            "outcome": _outcome(code),
            "code": code,
            "user": user,
            "impersonated": self.impersonated[:NAME_CHARS_MAX],
            "database": database if not command or isinstance(command.action, _OF_A_GRAPH) else "",
        }
        if not code or (is_refused and event_name):
            # Strings are shown only for commands without secrets, and never for procedure calls or
            # queries.
            shows_strings = bool(command and command.name and not command.secret)
            event["statement"] = statement_text(text, show_strings=shows_strings)
        # A success in a transaction waits for the outcome. Refusals are counted by host, because
        # the client's port differs with each connection.
        if self._inside and not code and len(self._held) < HELD_MAX:
            self._held.append(event)
        elif is_refused:
            self._log.note({**event, "address": self._host}, repeats=True)
        else:
            self._log.note({**event, "address": self._address})

    def _end(self, outcome: str, code: str = "") -> None:
        """Write the events that were held for a transaction, with the transaction's outcome."""
        held = self._held
        self._held = []
        self._inside = False
        for event in held:
            ended = {"outcome": outcome, "code": code, "address": self._address}
            self._log.note({**event, **ended})


def _shows_impersonation(request: Any, code: str) -> bool:
    """Whether a request is audited as an impersonation.

    That is a successful RUN, or a BEGIN or ROUTE that was forbidden.
    """
    if isinstance(request, Run):
        return not code
    return isinstance(request, Begin | Route) and code == codes.FORBIDDEN


def _outcome(code: str) -> str:
    if not code:
        return "done"
    if code == codes.COMMIT_OUTCOME_UNKNOWN:
        return "unknown"
    return "refused" if code.startswith("Neo.ClientError.Security.") else "failed"


def _command_event(command: Command) -> str:
    """The name of a command's audit event; empty if the command is not audited."""
    if isinstance(command.action, Invalid):
        return "" if command.name.startswith("SHOW") else command.name
    if isinstance(command.action, TerminateTransactions) and command.mode is Mode.EXPLAIN:
        return ""
    return next((rule.event or command.name for rule in rules_of(command) if rule.audited), "")


def _schema_event(text: str) -> str:
    """The name of a query's audit event if it changes the schema; otherwise empty."""
    text = with_escapes_read(text)  # a letter may be written as \u0041
    lower = text.lower()
    if "index" in lower or "constraint" in lower or "alter" in lower:
        start = opening(text)
        if start.explained:
            return ""
        if start.words[:4] == ("ALTER", "CURRENT", "GRAPH", "TYPE"):
            return " ".join(start.words[:5])
        if start.procedure in _INDEX_PROCEDURES:
            return _INDEX_PROCEDURES[start.procedure]
        for count, word in enumerate(start.words[:5], 1):
            if word in _SCHEMA_WORDS and start.words[0] in ("CREATE", "DROP"):
                return " ".join(start.words[:count])
    if not any(name.rpartition(".")[2] in text for name in _SCHEMA_PROCEDURES):
        return ""
    # A procedure name inside a string counts too, because another procedure may run that string as
    # a query.
    try:
        joined = "".join(tokenize(text).values)
    except CypherError:
        return ""
    return next((f"CALL {n}" for n in _SCHEMA_PROCEDURES if n in joined), "")


def statement_text(text: str, *, show_strings: bool = False) -> str:
    """Format a valid statement for the audit log: on one line, without comments and strings."""
    if len(text) > TEXT_CHARS_MAX:
        return ""
    return masked_text(text, {} if show_strings else {"STRING": "'***'"})
