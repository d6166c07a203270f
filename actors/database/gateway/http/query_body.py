"""Parses and validates the body of a request to the Query API."""

import json
from dataclasses import dataclass, field
from typing import Any, NoReturn

from msgspec import Struct, ValidationError, convert

from rayft.actors.database.gateway.http.bolt_client import DIALECT
from rayft.actors.database.gateway.http.exchange import invalid_request
from rayft.actors.database.gateway.http.typed_json import ValueRefused, value_of
from rayft.bolt.errors import BoltError
from rayft.bolt.hydration import packer_for
from rayft.bolt.packstream import unpack


class _Filter(Struct, rename="camel", forbid_unknown_fields=True):
    """The notifications that a request wants."""

    minimum_severity_level: str | None = None
    disabled_categories: list[Any] | None = None


class _Document(Struct, rename="camel", forbid_unknown_fields=True):
    """The JSON object in a request's body. A null is the same as a missing key."""

    statement: str | None = None
    parameters: dict[Any, Any] | None = None
    include_counters: bool | None = None
    access_mode: str | None = None
    bookmarks: list[Any] | None = None
    impersonated_user: str | None = None
    max_execution_time: int | None = None
    tx_metadata: dict[Any, Any] | None = None
    tx_type: str | None = None
    notifications_filter: _Filter | None = None


@dataclass(frozen=True, slots=True)
class QueryBody:
    """A parsed request: its statement, packed parameters, and Bolt's fields for BEGIN."""

    statement: str = ""
    parameters: bytes = b"\xa0"  # PackStream; the default is the empty map
    counters: bool = False
    transaction: dict[str, Any] = field(default_factory=dict)
    implicit: bool = False  # a first statement may have CALL { ... } IN TRANSACTIONS


def read_body(body: bytes, *, typed: bool, database: str) -> QueryBody:
    """Parse a request's body, with parameters in typed JSON if ``typed``.

    Raises ``HttpRefusal``.
    """
    document = _parsed(body) if body.strip() else _Document()
    mode = "WRITE" if document.access_mode is None else document.access_mode.upper()
    if mode not in ("READ", "WRITE"):
        _refuse('accessMode must be "READ" or "WRITE".')
    kind = "EXPLICIT" if document.tx_type is None else document.tx_type.upper()
    if kind not in ("EXPLICIT", "IMPLICIT"):
        _refuse('txType must be "EXPLICIT" or "IMPLICIT".')
    notifications = document.notifications_filter or _Filter()
    read = value_of if typed else lambda value: value
    try:
        parameters = {name: read(value) for name, value in (document.parameters or {}).items()}
        metadata = {name: read(value) for name, value in (document.tx_metadata or {}).items()}
        packed = packer_for(DIALECT).pack(parameters)
    except ValueRefused as error:
        _refuse(str(error))
    except BoltError as error:
        _refuse(f"The parameters cannot be used: {error.message}")
    except RecursionError:
        _refuse("The parameters or txMetadata are nested too deeply.")
    extra = {
        "db": database,
        "mode": "r" if mode == "READ" else "w",
        "bookmarks": document.bookmarks,
        "imp_user": document.impersonated_user,
        "tx_timeout": (document.max_execution_time or 0) * 1000,
        "tx_metadata": metadata,
        "notifications_minimum_severity": notifications.minimum_severity_level,
        "notifications_disabled_classifications": notifications.disabled_categories,
    }
    try:  # what Bolt cannot carry must be refused before the session gets the request
        unpack(packer_for(DIALECT).pack([document.statement, extra]))
    except BoltError as error:
        _refuse(f"The statement, txMetadata or another option cannot be used: {error.message}")
    return QueryBody(
        document.statement or "",
        packed,
        bool(document.include_counters),
        {name: value for name, value in extra.items() if value},
        kind == "IMPLICIT",
    )


def _parsed(body: bytes) -> _Document:
    try:
        return convert(json.loads(body, parse_constant=_no_number), _Document)
    except ValidationError as error:
        _refuse(
            f'{error!s:.200}. The body must be a JSON object, such as {{"statement": "RETURN 1"}}. '
            f"The valid keys are: {', '.join(_Document.__struct_encode_fields__)}."
        )
    except (ValueError, RecursionError) as error:
        _refuse(f"The body is not valid JSON: {error}")


def _no_number(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a valid number in JSON")


def _refuse(message: str) -> NoReturn:
    raise invalid_request(400, message)
