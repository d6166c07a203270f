"""The rows of SHOW FUNCTIONS, one for each signature of a function."""

from collections.abc import Iterable
from typing import Any

from rayft.graph.cypher.functions.descriptions import Description
from rayft.graph.cypher.functions.registry import descriptions
from rayft.graph.storage.reading.interface import GraphReads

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


def all_functions(root: GraphReads) -> Iterable[tuple[Any, ...]]:
    return [_function_row(function) for function in descriptions()]


def built_in_functions(root: GraphReads) -> Iterable[tuple[Any, ...]]:
    return [_function_row(function) for function in descriptions() if function.built_in]


def user_defined_functions(root: GraphReads) -> Iterable[tuple[Any, ...]]:
    return [_function_row(function) for function in descriptions() if not function.built_in]


def _function_row(function: Description) -> tuple[Any, ...]:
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
