"""Lists the labels, types and properties that privileges name, for whoever loads a database.

An import must not move data to a name that the same denials do not cover. Its user may lack SHOW
PRIVILEGE, so the list has numbers for roles and conditions, and only names that the user may read.
"""

from collections.abc import Iterator
from typing import Any

from rayft.actors.database.auth.roles import EVERY_DATABASE, HOME_DATABASE, RolePrivilege
from rayft.actors.database.auth.users import Users
from rayft.graph.authorization.privileges import GraphAction, Restrictions
from rayft.graph.authorization.property_conditions import PropertyCondition
from rayft.graph.cypher.syntax.privileges import DEFINITIONS, NODE, PrivilegeAction, PrivilegeScope


def named_data(users: Users, database: int, asker: Restrictions | None) -> list[list[Any]]:
    """The rows of ``rayft.import.privileges`` for the database with this number."""
    holders: dict[tuple[str, str], int] = {}
    rows: dict[tuple[Any, ...], None] = {}
    for role, one in _on_graph(users, database):
        of_nodes = one.element == NODE
        tested = PropertyCondition.decode(one.condition).key if one.condition else ""
        if all(_may_read(asker, of_nodes, one.name, key) for key in (one.key, tested)):
            holder = holders.setdefault((role, one.condition), len(holders))
            rows[holder, _hidden(one), of_nodes, one.name, one.key, tested] = None
    return list(map(list, rows))


def _on_graph(users: Users, database: int) -> Iterator[tuple[str, RolePrivilege]]:
    """Yield each role with its privileges that name data, or that hide some."""
    for name, role in users.roles.items():
        for place in (database, EVERY_DATABASE, HOME_DATABASE):
            for one in role.by_database.get(place, ()):
                is_on_graph = DEFINITIONS[one.action].scope is PrivilegeScope.GRAPH
                if is_on_graph and (one.name or one.key or one.condition or _hidden(one)):
                    yield name, one


def _hidden(privilege: RolePrivilege) -> str:
    """What a privilege hides: "entities", "properties", or nothing."""
    hides_all = (PrivilegeAction.TRAVERSE, PrivilegeAction.MATCH, PrivilegeAction.ALL_GRAPH)
    if not privilege.denied or privilege.action not in (*hides_all, PrivilegeAction.READ):
        return ""
    return "entities" if privilege.action in hides_all and not privilege.key else "properties"


def _may_read(asker: Restrictions | None, of_nodes: bool, name: str, key: str) -> bool:
    if asker is None:
        return True
    rules = [asker.rule(GraphAction.TRAVERSE, of_nodes=of_nodes)]
    rules += [asker.rule(GraphAction.READ, of_nodes=of_nodes, key=key)] if key else []
    return all(rule.may_allow(name) if name else not rule.allows_none for rule in rules)
