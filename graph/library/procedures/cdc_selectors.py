"""Parses and evaluates the selectors by which a client of ``db.cdc.query`` filters changes.

A selector is a map of conditions, all of which must hold. A change is returned if any selector
matches. Names and meanings are those of Neo4j.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

from rayft.graph.errors import CypherArgumentError
from rayft.graph.storage.base.value_codec import encode_value

# One change, as the columns ``metadata`` and ``event`` of db.cdc.query.
Change = tuple[Mapping[str, Any], Mapping[str, Any]]

_SELECTED: Final = {"e": ("n", "r"), "n": ("n",), "r": ("r",)}
_OPERATIONS: Final = ("c", "u", "d")


def _has_labels(event: Mapping[str, Any], wanted: Any) -> bool:
    """Whether a node has all wanted labels before its change, or all of them after it."""
    states = event.get("state", {})
    lost, gained = (set((states.get(when) or {}).get("labels", ())) for when in ("before", "after"))
    before = set(event["labels"])
    return set(wanted) <= before or set(wanted) <= (before - lost) | gained


def _has_key(event: Mapping[str, Any], wanted: Mapping[str, Any]) -> bool:
    keys = event["keys"]
    groups = keys.values() if isinstance(keys, Mapping) else [keys]
    return any(dict(wanted) == dict(key) for group in groups for key in group)


def _changes(event: Mapping[str, Any], wanted: Any) -> bool:
    before, after = (event["state"][when] or {"properties": {}} for when in ("before", "after"))
    return all(
        encode_value(before["properties"].get(name)) != encode_value(after["properties"].get(name))
        for name in wanted
    )


def _has_metadata(metadata: Mapping[str, Any], wanted: Mapping[str, Any]) -> bool:
    found = metadata["txMetadata"]
    return all(name in found and found[name] == value for name, value in wanted.items())


# For each field of a selector: whether it applies to nodes (n) or relationships (r), the type of
# its value, and its test.
_OF_EVENTS: Final[Mapping[str, tuple[str, type, Callable[[Any, Any], bool]]]] = {
    "operation": ("nr", str, lambda event, value: event["operation"] == value),
    "elementId": ("nr", str, lambda event, value: event["elementId"] == value),
    "key": ("nr", dict, _has_key),
    "changesTo": ("nr", list, _changes),
    "labels": ("n", list, _has_labels),
    "type": ("r", str, lambda event, value: event["type"] == value),
    "start": ("r", dict, lambda event, value: _is_end(event["start"], value)),
    "end": ("r", dict, lambda event, value: _is_end(event["end"], value)),
}
_OF_METADATA: Final[Mapping[str, tuple[type, Callable[[Any, Any], bool]]]] = {
    "authenticatedUser": (str, lambda data, value: data["authenticatedUser"] == value),
    "executingUser": (str, lambda data, value: data["executingUser"] == value),
    "txMetadata": (dict, _has_metadata),
}
_OF_ENDS: Final = ("select", "elementId", "key", "labels")


def _is_end(end: Mapping[str, Any], wanted: Mapping[str, Any]) -> bool:
    return all(
        _OF_EVENTS[name][2](end, value) for name, value in wanted.items() if name != "select"
    )


def is_selected(selectors: Any, change: Change) -> bool:
    """Whether any selector matches a change. Without selectors, every change matches."""
    return not selectors or any(_selects(selector, change) for selector in selectors)


def _selects(selector: Mapping[str, Any], change: Change) -> bool:
    metadata, event = change
    if event["eventType"] not in _SELECTED[selector["select"]]:
        return False
    return all(
        _OF_EVENTS[name][2](event, value)
        if name in _OF_EVENTS
        else _OF_METADATA[name][1](metadata, value)
        for name, value in selector.items()
        if name != "select"
    )


def check_selectors(selectors: Any) -> None:
    """Validate the selectors of ``db.cdc.query``. Raises ``CypherArgumentError``."""
    for selector in selectors or ():
        if not isinstance(selector, Mapping):
            raise _wrong(f"a selector must be a map, not {selector!r}")
        kind = selector.get("select")
        if not isinstance(kind, str) or kind not in _SELECTED:
            raise _wrong(f"`select` must be 'e', 'n' or 'r', not {kind!r}")
        for name, value in selector.items():
            if name != "select":
                _check_part(name, value, _SELECTED[kind])
        if selector.get("operation", "c") not in _OPERATIONS:
            raise _wrong(f"`operation` must be 'c', 'u' or 'd', not {selector['operation']!r}")


def _check_part(name: str, value: Any, kinds: tuple[str, ...]) -> None:
    if name in _OF_METADATA:
        wanted = _OF_METADATA[name][0]
    elif name in _OF_EVENTS:
        concerned, wanted, _ = _OF_EVENTS[name]
        if not set(kinds) <= set(concerned):
            raise _wrong(f"`{name}` needs `select: '{concerned}'`")
    else:
        raise _wrong(f"`{name}` is not a valid key; use {', '.join([*_OF_EVENTS, *_OF_METADATA])}")
    is_strings = isinstance(value, (list, tuple)) and all(isinstance(item, str) for item in value)
    if not (is_strings if wanted is list else isinstance(value, wanted)):
        raise _wrong(f"`{name}` must be {_TYPES[wanted]}, not {value!r}")
    if name in ("start", "end"):
        for part, inner in value.items():
            if part not in _OF_ENDS:
                raise _wrong(f"`{name}` accepts the keys {', '.join(_OF_ENDS)}, not `{part}`")
            if part != "select":
                _check_part(part, inner, ("n",))


_TYPES: Final[Mapping[type, str]] = {str: "a string", list: "a list of strings", dict: "a map"}


def _wrong(what: str) -> CypherArgumentError:
    return CypherArgumentError(f"Invalid selector of db.cdc.query: {what}.")
