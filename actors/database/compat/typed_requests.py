"""Translates between typed requests and the binary ones of formats 1 to 3."""

from __future__ import annotations

from typing import Any

from rayft.actors.base import formats
from rayft.actors.database.compat.binary_messages import BinaryRequest, Op
from rayft.actors.database.databases.directory import FIRST, SYSTEM_DATABASE
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.dialects import COLUMNS_DIALECT, ROWS_DIALECT
from rayft.actors.database.rpc.requests import Request, Statement, StateRequest
from rayft.bolt.errors import BoltError
from rayft.bolt.limits import RESULTS
from rayft.bolt.packer import Packer
from rayft.bolt.packstream import unpack

__all__ = ["from_binary", "to_binary"]

_PACKER = Packer()
_HEADER = ("id", "attempt", "term", "acknowledged", "login", "connection", "timeout_ms")

# For each kind: its operation, and the binary field in which each typed field travels unchanged.
_FORMS: dict[type[Request], tuple[Op, dict[str, str]]] = {
    requests.Begin: (
        Op.BEGIN,
        {"serializable": "serializable", "idempotency_key": "name", "metadata": "metadata"},
    ),
    requests.Run: (Op.RUN, {"transaction": "tx"}),
    requests.Pull: (Op.PULL, {"cursor": "cursor", "rows": "count"}),
    requests.Discard: (Op.DISCARD, {"cursor": "cursor"}),
    requests.Commit: (Op.COMMIT, {"transaction": "tx"}),
    requests.Rollback: (Op.ROLLBACK, {"transaction": "tx"}),
    requests.Cancel: (Op.CANCEL, {"connection": "cursor"}),
    requests.Outcome: (Op.OUTCOME, {"write": "cursor"}),
    requests.Settle: (Op.SETTLE, {"idempotency_key": "name", "since": "cursor"}),
    requests.ReadPart: (Op.READ_PART, {}),
    requests.ShowTransactions: (Op.TRANSACTIONS, {}),
    requests.Terminate: (Op.TERMINATE, {}),
    requests.RaftInfo: (Op.RAFT_INFO, {}),
    requests.StorageInfo: (Op.STORAGE_INFO, {}),
    requests.Administer: (Op.ADMINISTER, {}),
    requests.Restart: (Op.RESTART, {}),
    requests.Backup: (Op.BACKUP, {}),
    requests.BackupLog: (Op.LOG, {}),
    requests.Restore: (Op.RESTORE, {}),
    requests.ChangeLog: (Op.CHANGE_LOG, {"change": "parameters"}),
    requests.Register: (Op.REGISTER, {}),
    requests.SetLanguage: (Op.SET_LANGUAGE, {}),
    requests.ShowLanguage: (Op.SHOW_LANGUAGE, {}),
    requests.Identify: (Op.IDENTIFY, {}),
    requests.ShowUsers: (Op.SHOW_USERS, {}),
    requests.ShowMyself: (Op.SHOW_MYSELF, {}),
    requests.ChangeUsers: (Op.CHANGE_USERS, {"change": "parameters"}),
    requests.ChangeOwnPassword: (Op.OWN_PASSWORD, {"change": "parameters"}),
}
_KINDS = {op: kind for kind, (op, _) in _FORMS.items()}
_STATE = {
    "read_only": "read",
    "linearizable": "linearizable",
    "staleness_ms_max": "staleness_ms_max",
    "bookmark": "bookmark",
}
# Fields that travel as a PackStream map in ``parameters``.
_PACKED: dict[type[Request], tuple[str, ...]] = {
    requests.Register: ("name", "registration"),
    requests.SetLanguage: ("version",),
    requests.Identify: ("name",),
}
# An older server has one graph, and would run a request for any other database there.
_OLD_DATABASES = ("", *FIRST.names, SYSTEM_DATABASE)
_PART = ("gateway", "transaction", "part", "parts")


def _copied_fields(kind: type[Request]) -> dict[str, str]:
    state = _STATE if issubclass(kind, StateRequest) else {}
    return {**{name: name for name in _HEADER}, **state, **_FORMS[kind][1]}


def to_binary(request: Request, server_format: int) -> BinaryRequest:
    """The request for a server of that format. One that it cannot know becomes UNKNOWN."""
    kind = type(request)
    if kind not in _FORMS or request.database.lower() not in _OLD_DATABASES:
        return BinaryRequest(request.id, Op.UNKNOWN, attempt=request.attempt)
    fields = {old: getattr(request, new) for new, old in _copied_fields(kind).items()}
    binary = BinaryRequest(op=_FORMS[kind][0], **fields)
    if statement := getattr(request, "statement", None):
        binary.query, binary.parameters = statement.query.encode(), statement.parameters
        binary.dialect, binary.notifications = statement.dialect, statement.notifications
        binary.count, binary.qid = statement.rows, statement.qid
    if kind in _PACKED:
        binary.parameters = _PACKER.pack({name: getattr(request, name) for name in _PACKED[kind]})
    match request:
        case requests.Begin(autocommit=True):
            binary.op = Op.RUN
        case requests.ReadPart():
            binary.read = True
            binary.name = "/".join(str(getattr(request, name)) for name in _PART).encode()
        case requests.Terminate():
            binary.parameters = _PACKER.pack(request.names)
        case requests.Administer():
            binary.query, binary.cursor = request.query.encode(), int(request.repeated)
        case requests.ShowUsers(with_hashes=True):
            binary.parameters = _PACKER.pack({"hashes": True})
    if server_format < formats.COLUMNS and binary.dialect == COLUMNS_DIALECT:
        binary.dialect = ROWS_DIALECT
    if server_format < formats.CHANGE_LOG:
        binary.metadata = b""  # such a server would not find the next request behind it
    return binary


def from_binary(binary: BinaryRequest) -> Request:
    """The typed request. Raises ``ValueError`` if a field does not hold what its kind needs."""
    autocommit = binary.op is Op.RUN and not binary.tx
    kind = requests.Begin if autocommit else _KINDS.get(binary.op)
    if kind is None:
        return requests.Unknown(id=binary.id, attempt=binary.attempt, legacy=True)
    fields = {new: getattr(binary, old) for new, old in _copied_fields(kind).items()}
    try:
        fields |= _other_fields(kind, binary, autocommit)
    except (BoltError, KeyError, TypeError) as error:
        raise ValueError(f"a request is damaged: {error!r}") from error
    return kind(legacy=True, **fields)


def _other_fields(kind: type[Request], binary: BinaryRequest, autocommit: bool) -> dict[str, Any]:
    query = binary.query.decode("utf-8", "replace")
    fields: dict[str, Any] = {}
    optional = kind in (requests.Begin, requests.Outcome) and not autocommit
    if "statement" in kind.__struct_fields__ and (query or not optional):
        fields["statement"] = Statement(
            query, binary.parameters, binary.dialect, binary.count, binary.qid, binary.notifications
        )
    if kind in _PACKED:
        values, _ = unpack(binary.parameters, 0, RESULTS)
        fields |= {name: values[name] for name in _PACKED[kind]}
    elif kind is requests.Begin:
        fields["autocommit"] = autocommit
    elif kind is requests.ReadPart:
        fields |= zip(_PART, map(int, binary.name.split(b"/")), strict=True)
    elif kind is requests.Terminate:
        fields["names"], _ = unpack(binary.parameters, 0, RESULTS)
    elif kind is requests.Administer:
        fields |= {"query": query, "repeated": bool(binary.cursor)}
    elif kind is requests.ShowUsers:
        fields["with_hashes"] = bool(binary.parameters)
    return fields
