"""The statuses and notifications in a result's summary, including whether there were rows.

Up to Bolt 5.4 a client finds ``notifications``, if there are any. From 5.6 on it finds
``statuses``: always one for the result itself (``00000`` done; ``00001`` done, without columns;
``02000`` no rows), and one for each notification, in the order that the specification prescribes.

A client can filter notifications for a connection, a transaction or a query. The filter travels
with every request, so it is packed into an integer: two bits for the minimum severity, and one bit
for each disabled category. 0 lets everything pass.

Sources: https://neo4j.com/docs/bolt/current/bolt/message/ (HELLO, BEGIN, RUN),
https://neo4j.com/docs/status-codes/current/notifications/.
"""

from collections.abc import Mapping
from typing import Any

from rayft.bolt.versions import Dialect
from rayft.graph.notifications import Notification

# How a result ended: with rows; with columns and no rows; without columns.
ROWS, NO_ROWS, OMITTED = range(3)
_RESULTS = (
    {"gql_status": "00000", "status_description": "note: successful completion"},
    {"gql_status": "02000", "status_description": "note: no data"},
    {
        "gql_status": "00001",
        "status_description": "note: successful completion - omitted result",
    },
)
# The order of statuses by their first two characters: no data, warning, success, information.
_ORDER = ("02", "01", "00", "03")

_SEVERITIES = {"INFORMATION": 0, "WARNING": 1, "OFF": 2}
_SEVERITY_BITS = 2
_CATEGORIES = {
    name: 1 << (_SEVERITY_BITS + place)
    for place, name in enumerate(
        (
            "HINT",
            "UNRECOGNIZED",
            "UNSUPPORTED",
            "PERFORMANCE",
            "DEPRECATION",
            "SECURITY",
            "TOPOLOGY",
            "GENERIC",
            "SCHEMA",
        )
    )
}


def chosen(extra: Mapping[str, Any], otherwise: int = 0) -> int:
    """Encode the notification filter of HELLO, BEGIN or RUN, with defaults from ``otherwise``.

    An unknown severity or category, as from a newer client, disables nothing.
    """
    severity = extra.get("notifications_minimum_severity")
    disabled = extra.get(
        "notifications_disabled_classifications", extra.get("notifications_disabled_categories")
    )
    if severity is None and disabled is None:
        return otherwise
    low = otherwise & 0b11
    if isinstance(severity, str):
        low = _SEVERITIES.get(severity.upper(), 0)
    high = otherwise & ~0b11
    if isinstance(disabled, list):
        high = 0
        for name in disabled:
            high |= _CATEGORIES.get(name.upper(), 0) if isinstance(name, str) else 0
    return low | high


def wanted(notifications: tuple[Notification, ...], choice: int) -> tuple[Notification, ...]:
    """Return the notifications that pass the client's filter ``choice`` (see ``chosen``)."""
    if not choice or not notifications:
        return notifications
    least = choice & 0b11
    return tuple(
        each
        for each in notifications
        if _SEVERITIES[each.severity] >= least and not choice & _CATEGORIES[each.category]
    )


def ending(
    dialect: Dialect, result: int, notifications: tuple[Notification, ...] = ()
) -> dict[str, Any]:
    """The metadata for a result's last SUCCESS; ``result`` is ROWS, NO_ROWS or OMITTED."""
    if not dialect.statuses:
        return {"notifications": [_notification(n) for n in notifications]} if notifications else {}
    statuses: list[dict[str, Any]] = [*map(_status, notifications), _RESULTS[result]]
    if notifications:
        statuses.sort(key=lambda status: _ORDER.index(status["gql_status"][:2]))
    return {"statuses": statuses}


def _notification(each: Notification) -> dict[str, Any]:
    found = {
        "code": f"Neo.ClientNotification.{each.code}",
        "title": each.title,
        "description": each.description,
        "severity": each.severity,
        "category": each.category,
    }
    return found if each.position is None else {**found, "position": each.position._asdict()}


def _status(each: Notification) -> dict[str, Any]:
    record: dict[str, Any] = {"_severity": each.severity, "_classification": each.category}
    if each.position is not None:
        record["_position"] = each.position._asdict()
    return {
        "gql_status": each.gql_status,
        "status_description": each.gql_description,
        "neo4j_code": f"Neo.ClientNotification.{each.code}",
        "title": each.title,
        "description": each.description,
        "diagnostic_record": record,
    }
