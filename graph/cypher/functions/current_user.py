"""Functions that return the current user and roles, as in Memgraph."""

from typing import Any

from rayft.graph.cypher.functions.definition import Family, expect_string
from rayft.graph.cypher.runtime.budget import Budget, StatementCaller
from rayft.graph.cypher.runtime.evaluation import Context

FAMILY = Family("Scalar")


def _caller(context: Context) -> StatementCaller:
    caller = context.budget.caller if isinstance(context.budget, Budget) else StatementCaller()
    return caller.invoker or caller


@FAMILY.add(
    "username() :: STRING",
    "The name of the user who runs the statement; null without a login.",
    needs_context=True,
    reads=None,
)
def username(context: Context) -> str | None:
    return _caller(context).user or None


@FAMILY.add(
    "roles(database = null :: STRING) :: LIST<STRING>",
    "The roles of the user who runs the statement, without PUBLIC. They hold in every database.",
    nulls=True,
    needs_context=True,
    reads=None,
)
def roles(context: Context, database: Any = None) -> list[str]:
    if database is not None:
        expect_string("roles", database)
    return list(_caller(context).roles)
