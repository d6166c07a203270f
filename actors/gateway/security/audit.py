"""The audit log: who logged on, who changed users, servers or the schema, and what was refused.

One JSON object a line, in ``log/audit.log`` of the server's data directory. A ``Trail`` sees each
request of one connection after it was answered, and knows which ones belong into the log. What was
done within an explicit transaction is written when that ends, with what became of it.

No password gets in. The text of a statement is written only if it was read without a mistake, and
with a mask in place of each string: a password that forgot its quotes makes a statement wrong.
Parameters stand there by their names. Of a wrong statement its first keywords are written.

Programs log on many times a second, and repeat what they may not do. Of such events the first is
written at once, and how many were like it after a minute.
"""

from __future__ import annotations

import json
import logging
import re
import time
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from rayft.actors.gateway.commands.statements import Kind, kind_of
from rayft.actors.logs import rotating_file
from rayft.actors.statements.bare_text import bare, mode_of
from rayft.actors.statements.change_statements import follow_verb
from rayft.actors.statements.user_statements import asks_for_hashes
from rayft.bolt import status as codes
from rayft.bolt.messages import Begin, Commit, Hello, Logoff, Logon, Reset, Rollback, Run
from rayft.graph.cypher.parser.lexer import tokenize
from rayft.graph.errors import CypherError

__all__ = ["AuditLog", "Trail", "open_audit_log", "statement_kind", "statement_text"]

# Ten old files of 10 MiB: some 400,000 events.
FILES_KEPT = 10
TEXT_CHARS_MAX = 2_000
REPEATS_SECONDS = 60.0
# Events whose repetitions are counted; those beyond are all written.
REPEATS_MAX = 1_000
# Of one transaction; those beyond are written at once.
HELD_MAX = 1_000

_GAP = rb"(?:\s|//[^\r\n]*+|/\*(?:[^*]|\*(?!/))*+\*/)"
# PROFILE, and CYPHER 25 planner=cost.
_OPTIONS = rb"(?>(?:GAP|(?:PROFILE|CYPHER|[\d.]++|\w++GAP*+=GAP*+\w++)\b)*)".replace(b"GAP", _GAP)
_SCHEMA = re.compile(
    _OPTIONS
    + rb"(?:CREATE|DROP)GAP++(?:ORGAP++REPLACEGAP++)?"
    rb"(?:\w++GAP++)?(?:INDEX|CONSTRAINT)(?:ES|S)?\b".replace(b"GAP", _GAP),
    re.IGNORECASE,
)
# Procedures that change the schema; the first two may stand anywhere in a query. Where a string has
# such a name, there is an event too many, which is better than one too few.
_CALLED = re.compile(
    "|".join(
        r"GAP*+\.GAP*+".join(f"`?{part}`?" for part in name.split("."))
        for name in (
            *(r"apoc.schema.assert\b", r"schema.assert\b"),
            r"db.index.vector.create\w+Index\b",
        )
    )
    .replace("GAP", _GAP.decode())
    .encode(),
    re.IGNORECASE,
)
_BEFORE = re.compile(_OPTIONS.decode(), re.IGNORECASE)
_GAPS = re.compile(_GAP.decode() + "+")
_KEYWORD_TEXT = """
    ACTIVE ADD ALL ALTER AT BACKUP BEGIN CANCEL CONSTRAINT CONSTRAINTS COORDINATOR CREATE CURRENT
    DATABASE DEMOTE DENY DROP EDGE END FULLTEXT GRANT INDEX INDEXES INSTANCE LEADERSHIP LOG LOOKUP
    OR PART PASSWORD POINT PRIVILEGES PROMOTE RANGE REGISTER REMOVE RENAME REPLACE RESTART RESTORE
    REVOKE ROLE ROLES SERVER SET SHOW TERMINATE TEXT TRANSACTION TRANSACTIONS UNREGISTER USER USERS
    VECTOR YIELD
"""
_KEYWORDS = frozenset(_KEYWORD_TEXT.split())
# What changes nothing, or happens many times in what is written once.
_UNNOTED = ("SHOW", "RESTORE DATABASE PART", "")
_FOLLOWING = {"begin": "BEGIN FOLLOWING", "end": "TAKE OVER"}
_LOG = "BACKUP LOG"
_REGISTER = b"CALL rayft.handle.register("


class AuditLog:
    """See the module. Belongs to a gateway's event loop.

    ``write`` takes the events, as they stand in the file.
    """

    def __init__(
        self, write: Callable[[dict[str, Any]], None], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._write = write
        self._clock = clock
        self._repeats: dict[tuple[str, ...], tuple[float, int]] = {}  # since when, how many more

    def note(self, event: Mapping[str, str], *, repeats: bool = False) -> None:
        """Write an event; empty fields are left out.

        ``repeats``: the same may come again and again, and is counted.
        """
        shown = {name: value for name, value in event.items() if value}
        if repeats:
            key = tuple(part for item in shown.items() for part in item)
            if key in self._repeats:
                since, count = self._repeats[key]
                self._repeats[key] = since, count + 1
                return
            if len(self._repeats) < REPEATS_MAX:
                self._repeats[key] = self._clock(), 0
        self._write(shown)

    def logged_on(self, host: str, user: str, code: str = "") -> None:
        """A client logged on, or failed to with ``code``. ``user``: empty if there is none."""
        event = {"event": "log on", "outcome": _outcome(code), "code": code, "user": user}
        self.note({**event, "address": host}, repeats=True)

    def sweep(self, *, all_of_them: bool = False) -> None:
        """To be called every second or so, and at the end: writes what was counted."""
        now = self._clock()
        for key, (since, count) in list(self._repeats.items()):
            if all_of_them or now - since >= REPEATS_SECONDS:
                del self._repeats[key]
                if count:
                    again = dict(zip(key[::2], key[1::2], strict=True))
                    self._write({**again, "repeated": count, "seconds": round(now - since)})


def open_audit_log(path: Path, server_id: int) -> AuditLog:
    """The log in a file of its own, which is rotated."""
    handler = rotating_file(path, FILES_KEPT)

    def write(event: dict[str, Any]) -> None:
        now = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        text = json.dumps({"timestamp": now, "server_id": server_id, **event}, ensure_ascii=False)
        handler.handle(logging.makeLogRecord({"msg": text}))

    return AuditLog(write)


class Trail:
    """What one connection does. ``address``: the client's; empty for programs of this host."""

    def __init__(self, log: AuditLog, address: str) -> None:
        self._log = log
        self._address = address or "local"
        self._host = address.rpartition(":")[0] or "local"
        self._inside = False  # an explicit transaction
        self._held: list[dict[str, str]] = []
        self._archives = False  # an archive of the log is kept over this connection

    def answered(self, request: Any, code: str = "", user: str = "") -> None:
        """``request`` was answered; ``code``: of its failure, empty if it succeeded.

        ``user``: who asked, or who failed to log on if there is such a user.
        """
        match request:
            case Hello(auth=None):
                return
            case Hello() | Logon():
                self._log.logged_on(self._host, user, code)
            case Run():
                self.ran(request.query, code, user)
            case Begin():
                self._inside = not code
            case Commit():
                self._end(_outcome(code), code)
            case Rollback() | Reset() | Logoff():
                self._end("rolled back")
        if code:
            self._end("rolled back")

    def closed(self) -> None:
        """The connection has ended."""
        self._end("rolled back")

    def ran(self, text: str, code: str, user: str = "") -> None:
        """A statement was answered."""
        query = text.encode("utf-8", "surrogatepass")
        kind = kind_of(text)
        explained = kind is Kind.CLUSTER and mode_of(query) == "EXPLAIN"
        if kind is Kind.COMPOSED:
            kind = Kind.GRAPH
        elif kind is not Kind.GRAPH:
            query = bare(query).lstrip()
            text = query.decode("utf-8", "replace")
        if kind is Kind.TRANSACTION_KEYWORD:
            word = text.strip(" \t\r\n;").upper()
            self._inside = word == "BEGIN" and not code
            if word != "BEGIN":
                self._end(_outcome(code) if word == "COMMIT" else "rolled back", code)
            return
        statement = "" if explained else _noted(kind, query)
        refused = code.startswith("Neo.ClientError.Security.")
        if not statement and not refused:
            return
        if statement == _LOG and not code:
            if self._archives:  # each few seconds
                return
            self._archives = True
        words = statement_kind(text) if kind is not Kind.GRAPH else ""
        event = {
            "event": statement or words or "query",
            "outcome": _outcome(code),
            "code": code,
            "user": user,
        }
        if not code or (refused and statement):
            event["statement"] = statement_text(text, show_strings=kind is Kind.CLUSTER)
        if self._inside and not code and len(self._held) < HELD_MAX:
            self._held.append(event)
        elif refused:
            self._log.note({**event, "address": self._host}, repeats=True)
        else:
            self._log.note({**event, "address": self._address})

    def _end(self, outcome: str, code: str = "") -> None:
        """The transaction has ended, if there was one."""
        held, self._held, self._inside = self._held, [], False
        for event in held:
            ended = {"outcome": outcome, "code": code, "address": self._address}
            self._log.note({**event, **ended})


def _outcome(code: str) -> str:
    if not code:
        return "done"
    if code == codes.COMMIT_OUTCOME_UNKNOWN:
        return "unknown"
    return "refused" if code.startswith("Neo.ClientError.Security.") else "failed"


def _noted(kind: Kind, query: bytes) -> str:
    """What is written of a statement that changes more than the graph; empty for others."""
    if kind is Kind.GRAPH:
        if _SCHEMA.match(query):
            return statement_kind(query.decode("utf-8", "replace"))
        lower = query.lower()  # many times as fast as the search
        if b"assert" not in lower and b"vector" not in lower:
            return ""
        called = _CALLED.search(query)
        name = called[0].decode("utf-8", "replace") if called else ""
        return name and "CALL " + _GAPS.sub("", name).replace("`", "")
    if query.startswith(_REGISTER):
        return "REGISTER FUNCTION"
    if kind is Kind.ROUTING:
        return ""
    if kind is Kind.USERS and asks_for_hashes(query):
        return "SHOW USERS AS COMMANDS"
    if kind is Kind.CHANGES and (verb := follow_verb(query.decode("utf-8", "replace"))):
        return _FOLLOWING.get(verb, "")
    words = statement_kind(query[: 2 * TEXT_CHARS_MAX].decode("utf-8", "replace"))
    return "" if words.startswith("SHOW") or words in _UNNOTED else words


def statement_kind(text: str) -> str:
    """The keywords at the beginning: CREATE USER, GRANT ROLE, DROP INDEX."""
    found: list[str] = []
    text = text[:TEXT_CHARS_MAX]
    before = _BEFORE.match(text)
    for word in _GAPS.sub(" ", text[before.end() if before else 0 :]).upper().split():
        if word not in _KEYWORDS:
            break
        found.append(word)
    return " ".join(found)


def statement_text(text: str, *, show_strings: bool = False) -> str:
    """A statement that could be read, on one line, without its comments and strings."""
    if len(text) > TEXT_CHARS_MAX:
        return ""
    try:
        tokens = tokenize(text)
    except CypherError:
        return ""
    parts: list[str] = []
    end = 0
    for kind, start, stop in zip(tokens.kinds, tokens.starts, tokens.ends, strict=True):
        if start > end and parts and kind != "EOF":
            parts.append(" ")
        parts.append("'***'" if kind == "STRING" and not show_strings else text[start:stop])
        end = stop
    return "".join(parts)
