"""Parses and evaluates the selectors by which a client of ``db.cdc.query`` filters changes.

A selector is a map of conditions, all of which must hold. A change is returned if any selector
matches. Names and meanings are those of Neo4j.

For example, ``{select: 'n', labels: ['Person'], operation: 'u'}`` selects the updates of ``Person``
nodes. ``select`` is 'n' for nodes, 'r' for relationships or 'e' for both, and ``operation`` is 'c',
'u' or 'd' for create, update or delete. ``cdc_procedures.py`` calls ``check_selectors`` once, and
then ``is_selected`` for each change. To add a condition, add it to ``_EVENT_CONDITIONS`` or
``_METADATA_CONDITIONS``.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from rayft.graph.errors import CypherArgumentError
from rayft.graph.storage.base.value_codec import encode_value

# One change, as the columns ``metadata`` and ``event`` of db.cdc.query.
Change = tuple[Mapping[str, Any], Mapping[str, Any]]

_EVENT_TYPES: Final = {"e": ("n", "r"), "n": ("n",), "r": ("r",)}
_OPERATIONS: Final = ("c", "u", "d")


def _has_labels(event: Mapping[str, Any], wanted: Any) -> bool:
    """Whether a node has all wanted labels before its change, or all of them after it."""
    states = event.get("state", {})
    lost, gained = (set((states.get(when) or {}).get("labels", ())) for when in ("before", "after"))
    before = set(event["labels"])
    return set(wanted) <= before or set(wanted) <= (before - lost) | gained


def _has_key(event: Mapping[str, Any], wanted: Mapping[str, Any]) -> bool:
    """Whether ``wanted`` equals the values of one of the entity's key constraints."""
    keys = event["keys"]
    groups = keys.values() if isinstance(keys, Mapping) else [keys]
    return any(dict(wanted) == dict(key) for group in groups for key in group)


def _changes_properties(event: Mapping[str, Any], wanted: Any) -> bool:
    """Whether the change gives each of the properties ``wanted`` another value."""
    before, after = (event["state"][when] or {"properties": {}} for when in ("before", "after"))
    return all(
        encode_value(before["properties"].get(name)) != encode_value(after["properties"].get(name))
        for name in wanted
    )


def _has_metadata(metadata: Mapping[str, Any], wanted: Mapping[str, Any]) -> bool:
    found = metadata["txMetadata"]
    return all(name in found and found[name] == value for name, value in wanted.items())


class _Condition(NamedTuple):
    """The meaning of one field of a selector."""

    event_types: str  # "n" if it applies to nodes, "r" to relationships, or "nr"
    value_type: type  # of the field's value
    holds: Callable[[Any, Any], bool]  # takes the event or the metadata, and the field's value


_EVENT_CONDITIONS: Final[Mapping[str, _Condition]] = {
    "operation": _Condition("nr", str, lambda event, value: event["operation"] == value),
    "elementId": _Condition("nr", str, lambda event, value: event["elementId"] == value),
    "key": _Condition("nr", dict, _has_key),
    "changesTo": _Condition("nr", list, _changes_properties),
    "labels": _Condition("n", list, _has_labels),
    "type": _Condition("r", str, lambda event, value: event["type"] == value),
    "start": _Condition("r", dict, lambda event, value: _matches_end_node(event["start"], value)),
    "end": _Condition("r", dict, lambda event, value: _matches_end_node(event["end"], value)),
}
_METADATA_CONDITIONS: Final[Mapping[str, _Condition]] = {
    "authenticatedUser": _Condition(
        "nr", str, lambda data, value: data["authenticatedUser"] == value
    ),
    "executingUser": _Condition("nr", str, lambda data, value: data["executingUser"] == value),
    "txMetadata": _Condition("nr", dict, _has_metadata),
}
_END_NODE_FIELDS: Final = ("select", "elementId", "key", "labels")


def _matches_end_node(end: Mapping[str, Any], wanted: Mapping[str, Any]) -> bool:
    """Whether a relationship's start or end node passes the nested selector ``wanted``."""
    return all(
        _EVENT_CONDITIONS[name].holds(end, value)
        for name, value in wanted.items()
        if name != "select"
    )


def is_selected(selectors: Any, change: Change) -> bool:
    """Whether any selector matches a change. Without selectors, every change matches."""
    return not selectors or any(_selects(selector, change) for selector in selectors)


def _selects(selector: Mapping[str, Any], change: Change) -> bool:
    metadata, event = change
    if event["eventType"] not in _EVENT_TYPES[selector["select"]]:
        return False
    return all(
        _EVENT_CONDITIONS[name].holds(event, value)
        if name in _EVENT_CONDITIONS
        else _METADATA_CONDITIONS[name].holds(metadata, value)
        for name, value in selector.items()
        if name != "select"
    )


def check_selectors(selectors: Any) -> None:
    """Validate the selectors of ``db.cdc.query``. Raises ``CypherArgumentError``."""
    for selector in selectors or ():
        if not isinstance(selector, Mapping):
            raise _invalid_selector(f"a selector must be a map, not {selector!r}")
        kind = selector.get("select")
        if not isinstance(kind, str) or kind not in _EVENT_TYPES:
            raise _invalid_selector(f"`select` must be 'e', 'n' or 'r', not {kind!r}")
        for name, value in selector.items():
            if name != "select":
                _check_condition(name, value, _EVENT_TYPES[kind])
        if selector.get("operation", "c") not in _OPERATIONS:
            raise _invalid_selector(
                f"`operation` must be 'c', 'u' or 'd', not {selector['operation']!r}"
            )


def _check_condition(name: str, value: Any, selected_types: tuple[str, ...]) -> None:
    if name in _METADATA_CONDITIONS:
        value_type = _METADATA_CONDITIONS[name].value_type
    elif name in _EVENT_CONDITIONS:
        event_types, value_type, _ = _EVENT_CONDITIONS[name]
        if not set(selected_types) <= set(event_types):
            raise _invalid_selector(f"`{name}` needs `select: '{event_types}'`")
    else:
        valid_names = ", ".join([*_EVENT_CONDITIONS, *_METADATA_CONDITIONS])
        raise _invalid_selector(f"`{name}` is not a valid key; use {valid_names}")
    is_strings = isinstance(value, (list, tuple)) and all(isinstance(item, str) for item in value)
    if not (is_strings if value_type is list else isinstance(value, value_type)):
        raise _invalid_selector(f"`{name}` must be {_TYPES[value_type]}, not {value!r}")
    if name in ("start", "end"):
        for part, inner in value.items():
            if part not in _END_NODE_FIELDS:
                raise _invalid_selector(
                    f"`{name}` accepts the keys {', '.join(_END_NODE_FIELDS)}, not `{part}`"
                )
            if part != "select":
                _check_condition(part, inner, ("n",))


_TYPES: Final[Mapping[type, str]] = {str: "a string", list: "a list of strings", dict: "a map"}


def _invalid_selector(what: str) -> CypherArgumentError:
    return CypherArgumentError(f"Invalid selector of db.cdc.query: {what}.")
