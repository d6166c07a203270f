"""Lists the labels, types and properties that privileges name, for whoever loads a database.

An import must not move data to a name that the same denials do not cover. Its user may lack SHOW
PRIVILEGE, so the list has numbers for roles and conditions, and only names that the user may read.

For example, if a role is denied reading ``salary`` of ``Employee`` nodes, an import that stored
those values under another key would reveal them. ``named_data`` gives that denial as the row
``[0, "properties", True, "Employee", "salary", ""]``, where 0 stands for the role.
"""

from collections.abc import Iterator
from typing import Any

from rayft.actors.database.auth.roles import EVERY_DATABASE, HOME_DATABASE, RolePrivilege
from rayft.actors.database.auth.users import Users
from rayft.graph.authorization.privileges import GraphAction, Restrictions
from rayft.graph.authorization.property_conditions import PropertyCondition
from rayft.graph.cypher.syntax.privileges import DEFINITIONS, NODE, PrivilegeAction, PrivilegeScope


def named_data(users: Users, database: int, asker: Restrictions | None) -> list[list[Any]]:
    """The rows of ``rayft.import.privileges`` for the database with this number.

    Each row describes one privilege: a number that stands for its role and condition, what it hides
    (see ``_hidden``), whether it is about nodes, its label or type, its property key, and the key
    that its condition tests. ``asker`` holds the restrictions of the user who asks.
    """
    holder_numbers: dict[tuple[str, str], int] = {}
    rows: dict[tuple[Any, ...], None] = {}  # an ordered set
    for role, privilege in _on_graph(users, database):
        of_nodes = privilege.element == NODE
        tested_key = (
            PropertyCondition.decode(privilege.condition).key if privilege.condition else ""
        )
        if all(
            _may_read(asker, of_nodes, privilege.name, key) for key in (privilege.key, tested_key)
        ):
            holder = holder_numbers.setdefault((role, privilege.condition), len(holder_numbers))
            rows[
                holder, _hidden(privilege), of_nodes, privilege.name, privilege.key, tested_key
            ] = None
    return list(map(list, rows))


def _on_graph(users: Users, database: int) -> Iterator[tuple[str, RolePrivilege]]:
    """Yield each role with its privileges that name data, or that hide some."""
    for name, role in users.roles.items():
        for database_number in (database, EVERY_DATABASE, HOME_DATABASE):
            for privilege in role.by_database.get(database_number, ()):
                is_on_graph = DEFINITIONS[privilege.action].scope is PrivilegeScope.GRAPH
                if is_on_graph and (
                    privilege.name or privilege.key or privilege.condition or _hidden(privilege)
                ):
                    yield name, privilege


def _hidden(privilege: RolePrivilege) -> str:
    """What a privilege hides: "entities", "properties", or nothing."""
    hides_all = (PrivilegeAction.TRAVERSE, PrivilegeAction.MATCH, PrivilegeAction.ALL_GRAPH)
    if not privilege.denied or privilege.action not in (*hides_all, PrivilegeAction.READ):
        return ""
    return "entities" if privilege.action in hides_all and not privilege.key else "properties"


def _may_read(asker: Restrictions | None, of_nodes: bool, name: str, key: str) -> bool:
    """Whether the asker may see some entities with the label or type ``name``, and their ``key``.

    An empty ``name`` stands for any label or type. With an empty ``key``, no property is checked.
    """
    if asker is None:
        return True
    rules = [asker.rule(GraphAction.TRAVERSE, of_nodes=of_nodes)]
    rules += [asker.rule(GraphAction.READ, of_nodes=of_nodes, key=key)] if key else []
    return all(rule.may_allow(name) if name else not rule.allows_none for rule in rules)
