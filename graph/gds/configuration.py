"""Parses configuration maps as GDS does: keys ignore case, and null selects the default.

Options that do not affect the result, such as ``concurrency``, are accepted and ignored. An
unsupported option that would change the result is refused, unless it has its default value.
"""

from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from typing import Any

from rayft.graph.algorithms.options import Option
from rayft.graph.errors import CypherArgumentError, CypherTypeError, GraphError
from rayft.graph.values.references import NodeRef

Configuration = dict[str, Any]

_NAME_CHARS_MAX = 100


def refusal(message: str) -> GraphError:
    """The error for an invalid call, with Neo4j's error code."""
    return CypherArgumentError(message, code="Neo.ClientError.Procedure.ProcedureCallFailed")


def option(name: str, kind: str, default: Any = None, key: str = "", **limits: float) -> Option:
    """Declare a GDS option. If ``key`` is set, the algorithm gets the value under that name."""
    return Option(name, key, kind, default, **limits)  # type: ignore[arg-type]


def choice(name: str, default: str, choices: Sequence[str], key: str = "") -> Option:
    """An option whose value is one of a fixed set of strings."""
    return Option(name, key, "string", default, choices={each: each for each in choices})


CONCURRENCY = option("concurrency", "integer", 4, low=1)
READ_CONCURRENCY = option("readConcurrency", "integer", 4, low=1)
WRITE_CONCURRENCY = option("writeConcurrency", "integer", 4, low=1)
COMMON = (
    option("jobId", "string"),
    option("logProgress", "boolean", True),
    option("sudo", "boolean", False),
    option("username", "string"),
)


def read_configuration(
    procedure: str,
    options: Sequence[Option],
    given: Any,
    required: Sequence[str] = (),
    not_honoured: Mapping[str, Any] | None = None,
) -> Configuration:
    """Validate a configuration map, and return the values of all options by name.

    ``not_honoured`` maps unsupported options to their defaults, the only values accepted.

    Raises ``GraphError`` if an option is unknown, missing, not honoured, or has a wrong value.
    """
    if given is not None and not isinstance(given, Mapping):
        raise CypherTypeError(f"The configuration of {procedure} must be a map, not {given!r:.80}.")
    known = {each.name.lower(): each for each in options}
    fixed = {name.lower(): (name, default) for name, default in (not_honoured or {}).items()}
    found = {each.name: each.default for each in options}
    for key, value in (given or {}).items():
        if (each := known.get(key.lower())) is not None:
            found[each.name] = each.read(procedure, value)
        elif key.lower() in fixed:
            _check_default(procedure, *fixed[key.lower()], value)
        else:
            names = [each.name for each in options]
            meant = get_close_matches(key[:_NAME_CHARS_MAX], names, 1)
            hint = f"Did you mean `{meant[0]}`?" if meant else f"It takes {', '.join(names)}."
            raise refusal(f"Unexpected configuration key `{key}` for {procedure}. {hint}")
    for name in required:
        if found[name] is None or found[name] == "":
            raise refusal(f"{procedure} needs a value for the configuration key `{name}`.")
    return found


def _check_default(procedure: str, name: str, default: Any, value: Any) -> None:
    if value is None or (value.upper() if isinstance(value, str) else value) == default:
        return
    remedy = "Leave it out." if default is None else f"Leave it out, or give {default!r}."
    raise refusal(f"Rayft does not support the option `{name}` of {procedure}. {remedy}")


def shown(value: Any) -> Any:
    """Convert a configuration or one of its values for display. Nodes become their ids."""
    if isinstance(value, Mapping):
        return {key: shown(each) for key, each in value.items()}
    if isinstance(value, list) or type(value) is tuple:
        return [shown(each) for each in value]
    return value.id if type(value) is NodeRef else value
