"""The rows of SHOW FUNCTIONS, one for each signature of a function."""

from collections.abc import Iterable
from typing import Any

from rayft.graph.cypher.functions.descriptions import Description
from rayft.graph.cypher.functions.registry import descriptions

FUNCTION_COLUMNS = (
    "name",
    "category",
    "description",
    "signature",
    "isBuiltIn",
    "argumentDescription",
    "returnDescription",
    "aggregating",
    "rolesExecution",
    "rolesBoostedExecution",
    "isDeprecated",
    "deprecatedBy",
)


def function_rows(*built_in: bool) -> Iterable[tuple[Any, ...]]:
    """The rows of the functions whose column ``isBuiltIn`` has one of these values."""
    return [function_row(function) for function in descriptions() if function.built_in in built_in]


def function_row(function: Description) -> tuple[Any, ...]:
    arguments = [
        {
            "name": name,
            "type": kind,
            "description": f"{name} :: {kind}",
            "isDeprecated": False,
            **({} if default is None else {"default": default}),
        }
        for name, kind, default in function.arguments()
    ]
    return (
        function.name,
        function.category,
        function.text,
        function.signature,
        function.built_in,
        arguments,
        function.result,
        function.category == "Aggregating",
        None,
        None,
        function.replaced_by is not None,
        function.replaced_by,
    )
