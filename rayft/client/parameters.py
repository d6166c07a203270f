"""Encodes the parameters of a query as PackStream, the binary format of Bolt.

Values of types that PackStream lacks are first converted by ``frames/python_values.py``.
"""

from __future__ import annotations

from collections.abc import Mapping
from decimal import Decimal
from typing import Any

from rayft.actors.base.errors import RayftError
from rayft.bolt.errors import EncodingError
from rayft.bolt.hydration import packer_for
from rayft.bolt.versions import Dialect
from rayft.frames.python_values import plain
from rayft.graph.errors import GraphError

_UNSENDABLE = (EncodingError, GraphError, TypeError, ValueError, OverflowError)


class ParameterError(RayftError, TypeError):
    """A query's parameter is of a type that cannot be sent. Nothing was sent."""


def packed(parameters: Mapping[str, Any], dialect: Dialect) -> bytes:
    """Encode the parameters as a PackStream map. Raises ``ParameterError``."""
    pack = packer_for(dialect).pack
    try:
        return pack(parameters)  # the usual case: no value needs conversion
    except EncodingError:
        pass
    converted = {}
    name = ""
    try:
        for name, value in parameters.items():
            if type(name) is not str:
                raise TypeError("its name must be a string")
            converted[name] = plain(value)
        try:
            return pack(converted)
        except EncodingError:
            for name in converted:  # find the parameter that cannot be sent
                _refuse_decimals(converted[name])
                pack(converted[name])
            raise
    except RecursionError:
        raise ParameterError(
            f"parameter ${name!s:.200} cannot be sent: it contains itself, or is nested too deeply"
        ) from None
    except _UNSENDABLE as error:
        reason = error.message if isinstance(error, EncodingError | GraphError) else error
        raise ParameterError(f"parameter ${name!s:.200} cannot be sent: {reason}") from None


def _refuse_decimals(value: Any) -> None:
    """Raise ``TypeError`` with the remedy if a value has a decimal."""
    if isinstance(value, Decimal):
        is_rounded = value.is_finite() and Decimal(repr(float(value))) != value
        raise TypeError(
            f"a Float would round the decimal {value!s:.200} to {float(value)!r}. Convert it to a "
            "string to keep all digits, or to a float to round it"
            if is_rounded
            else "Cypher has no type for a Decimal. Convert it to a float, or to a string"
        )
    if isinstance(value, (list, dict)):
        for member in value.values() if isinstance(value, dict) else value:
            _refuse_decimals(member)
