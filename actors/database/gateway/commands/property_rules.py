"""Converts the conditions of property-based privileges between Cypher and their stored form.

It also warns of a condition whose property the graph lacks.

An example of a condition is the WHERE of ``GRANT MATCH {*} ON GRAPH * FOR (n:Doc) WHERE n.owner =
username() TO staff``. Its *operand* is the value that the property is compared with.
"""

import asyncio
from contextlib import suppress
from itertools import islice, product
from typing import Any, Final

from rayft.actors.database.auth.roles import RolePrivilege
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.publishing import FAILURES
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.tables import run_engine
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.replies import Status
from rayft.graph.authorization.property_conditions import (
    ROLES,
    USERNAME,
    PropertyCondition,
    operand_of,
)
from rayft.graph.cypher.syntax.commands import ChangePrivileges
from rayft.graph.cypher.syntax.literals import cypher_name, literal, quoted_name
from rayft.graph.cypher.syntax.privileges import NODE
from rayft.graph.errors import CypherArgumentError
from rayft.graph.notifications import Notification, unknown_in_condition

# The size limit of the value in a condition. It is needed because every server holds all privileges
# in memory, and in the head of each snapshot.
_OPERAND_BYTES_MAX: Final = 16_384
# The search for a condition's property only serves a warning, so it is given up at these limits.
_SEARCH_SECONDS_MAX: Final = 2
_SEARCHES_MAX: Final = 16
# The templates for the operators that are not written as ``property operator value``.
_TEXTS: Final = {
    "IS NULL": "{property} IS NULL",
    "HAS": "{value} IN {property}",
    "HAS ANY": "any(x IN {value} WHERE x IN {property})",
}
_NEGATED_TEXTS: Final = {"IS NULL": "{property} IS NOT NULL", "=": "{property} <> {value}"}


async def stored_condition(context: CommandContext, action: ChangePrivileges) -> str:
    """Evaluate and validate a privilege's property condition, and return its stored form.

    Returns "" if the privilege has no condition. Raises ``GraphError``.
    """
    if (written := action.condition) is None:
        return ""
    operand = written.operand
    if operand in (USERNAME, ROLES):
        _check(written.operator, [] if operand == ROLES else "")
    else:
        # Evaluate the expression now, by a query with one row and one column.
        text = f"RETURN {operand} AS value"
        _, ((value,),) = await run_engine(context, lambda engine: (engine, engine.prepare(text)))
        _check(written.operator, value)
        operand = operand_of(value)
    if len(operand) > 2 * _OPERAND_BYTES_MAX:  # the encoding uses two characters per byte
        raise CypherArgumentError(
            f"The value in a privilege can have {_OPERAND_BYTES_MAX:,} bytes at most. Divide the"
            " list among several privileges, or compare with roles()."
        )
    return PropertyCondition(written.key, written.operator, operand, written.negated).encode()


async def unknown_properties(
    context: CommandContext, action: ChangePrivileges
) -> tuple[Notification, ...]:
    """Warn of each label or type on which no entity has the property that a new condition tests.

    A privilege for all graphs or the home graph is checked on the session's database.
    """
    if action.condition is None or action.verb.startswith("REVOKE"):
        return ()
    key = action.condition.key
    is_node = NODE in action.elements
    current = "" if context.step.shown_database == "system" else context.step.shown_database
    databases = [*map(context.string, action.databases)] or [current]
    names = [*map(context.string, action.names)] or [""]
    notifications = []
    with suppress(TimeoutError):
        async with asyncio.timeout(_SEARCH_SECONDS_MAX):
            for database, name in islice(product(databases, names), _SEARCHES_MAX):
                owner = f":{quoted_name(name)}" if name else ""
                pattern = f"(x{owner})" if is_node else f"()-[x{owner}]->()"
                query = f"MATCH {pattern} WHERE x.{quoted_name(key)} IS NOT NULL RETURN 1 LIMIT 1"
                if await _finds_nothing(context.caller.as_cluster(0), database, query):
                    entity = f"{'node' if is_node else 'relationship'} {owner}".strip()
                    notifications.append(unknown_in_condition(entity, key, database))
    return tuple(notifications)


async def _finds_nothing(cluster: Caller, database: str, query: str) -> bool:
    """Whether a query has no rows. False if it cannot be run, as in a stopped database."""
    request = requests.Begin(
        statement=requests.Statement(query),
        autocommit=True,
        database=database,
        read_only=True,
        staleness_ms_max=0,
        timeout_ms=1000 * _SEARCH_SECONDS_MAX,
    )
    with suppress(*FAILURES):
        router = (await cluster.in_group_of(database)).router
        reply = (await router.run(router.delivery.read(cluster.client, request))).reply
        return reply.status is Status.DONE and not reply.rows
    return False


def _check(operator: str, value: Any) -> None:
    """Raise ``CypherArgumentError`` unless ``value`` is a valid operand for ``operator``."""
    if operator == "IS NULL":
        return
    is_list = type(value) in (list, tuple)
    if is_list != (operator in ("IN", "HAS ANY")):
        raise CypherArgumentError(
            "In a privilege, `n.key IN` and `any` take a list, such as roles(). Other conditions"
            " take a single value, such as username()."
        )
    for item in value if is_list else (value,):
        if item is None or item != item or type(item) in (list, tuple, dict):
            raise CypherArgumentError(
                "A privilege cannot compare with null, NaN, a map or a nested list. For a missing"
                " property, write IS NULL."
            )


def pattern_text(privilege: RolePrivilege) -> str:
    """Format the ``FOR <pattern> WHERE <condition>`` part of a property-based privilege."""
    condition = PropertyCondition.decode(privilege.condition)
    name = f":{cypher_name(privilege.name)}" if privilege.name else ""
    pattern = f"(n{name})" if privilege.element == NODE else f"()-[n{name}]-()"
    text = _TEXTS.get(condition.operator, f"{{property}} {condition.operator} {{value}}")
    if condition.negated:
        text = _NEGATED_TEXTS.get(condition.operator, f"NOT {text}")
    is_personal = condition.operand in (USERNAME, ROLES)
    value = condition.operand if is_personal else literal(condition.value)
    test = text.format(property=f"n.{cypher_name(condition.key)}", value=value)
    return f"FOR {pattern} WHERE {test}"
