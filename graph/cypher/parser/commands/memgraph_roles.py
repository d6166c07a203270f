"""The grammar of Memgraph's commands about roles and privileges.

::

    GRANT | DENY (ALL PRIVILEGES | MATCH, ...) TO x           REVOKE ... FROM x
    GRANT | DENY (* | NOTHING | READ, ...) ON place TO x      REVOKE ... ON place FROM x
    place: NODES CONTAINING LABELS (* | :A, ...) [MATCHING ANY] | EDGES OF TYPE (* | :T, ...)
    GRANT NOTHING | READ | UPDATE | CREATE_DELETE ON LABELS | EDGE_TYPES ... TO x    before 3.7
    REVOKE LABELS | EDGE_TYPES ... FROM x                                            before 3.7
    GRANT DATABASE d | * TO x                  DENY | REVOKE DATABASE d | * FROM x
    SET ROLE[S] FOR u TO r, ...                CLEAR ROLE[S] FOR u
    SHOW ROLE[S] FOR u     SHOW USERS FOR r    SHOW [DATABASE] PRIVILEGES FOR x

``x`` is a user or a role, and USER or ROLE may stand before it. What these privileges allow is in
``actors/database/auth/memgraph_privileges.py``.

``roles.py`` first tries ``read_memgraph_privileges`` for each GRANT, DENY and REVOKE. In Memgraph,
a *privilege* allows a kind of clause or command, such as MATCH or AUTH. A *permission* allows an
operation on the entities of some labels or types, such as READ. Both are returned in the field
``keys`` of a ``ChangePrivileges``.
"""

from typing import Final

from msgspec import structs

from rayft.graph.cypher.parser.commands.reader import CommandReader, Form, unsupported
from rayft.graph.cypher.syntax.commands import (
    Action,
    ChangePrivileges,
    SetRoles,
    ShowMembers,
    ShowPrivilegesFor,
    Text,
)
from rayft.graph.cypher.syntax.privileges import NEVER_DENIED, NODE, RELATIONSHIP, PrivilegeAction

_WORDS: Final = """
CREATE DELETE MATCH MERGE SET REMOVE INDEX STATS CONSTRAINT DUMP REPLICATION DURABILITY READ_FILE
FREE_MEMORY TRIGGER CONFIG AUTH STREAM MODULE_READ MODULE_WRITE WEBSOCKET TRANSACTION_MANAGEMENT
STORAGE_MODE MULTI_DATABASE_EDIT MULTI_DATABASE_USE COORDINATOR PROFILE_RESTRICTION
PARALLEL_EXECUTION
"""
_PRIVILEGES: Final = tuple(_WORDS.split())
_PERMISSIONS: Final = ("CREATE", "READ", "UPDATE", "DELETE")
# Before Memgraph 3.7, each permission level included the lower levels.
_LEVELS: Final = {"READ": ("READ",), "UPDATE": ("READ", "UPDATE"), "CREATE_DELETE": _PERMISSIONS}
_OLDER_PLACES: Final = {"LABELS": NODE, "EDGE_TYPES": RELATIONSHIP}
_PLACES: Final = {
    "NODES CONTAINING LABELS": NODE,
    "EDGES OF TYPE": RELATIONSHIP,
    "EDGES CONTAINING TYPES": RELATIONSHIP,
    **_OLDER_PLACES,
}


def read_memgraph_privileges(reader: CommandReader, verb: str) -> Action | None:
    """Parse the rest of a GRANT, DENY or REVOKE in Memgraph's syntax; None for other syntax."""
    begin = reader.parser.at
    if reader.accept("IMPERSONATE_USER"):
        unsupported("IMPERSONATE_USER", f"Write {verb} IMPERSONATE (user, ...) ON DBMS")
    change = ChangePrivileges(verb, PrivilegeAction.MEMGRAPH, of_memgraph=True)
    # GRANT DATABASE d is Memgraph's, but GRANT DATABASE MANAGEMENT ON is Neo4j's.
    if reader.next_is("DATABASE") and not reader.accept("DATABASE MANAGEMENT ON"):
        reader.expect("DATABASE")
        databases = reader.list_or_all(reader.dashed_name)
        return _with_grantees(
            reader, structs.replace(change, action=PrivilegeAction.ACCESS, databases=databases)
        )
    reader.parser.at = begin
    if verb == "REVOKE" and reader.next_is(*_OLDER_PLACES):
        return _on_elements(reader, change, _PERMISSIONS, reader.expect(*_OLDER_PLACES))
    words = _read_privilege_words(reader)
    if reader.next_is("TO", "FROM") and words and set(words) <= set(_PRIVILEGES):
        # The very tuple ``_PRIVILEGES`` means that the statement said ALL PRIVILEGES.
        if verb == "DENY" and words is not _PRIVILEGES:
            for word in words:
                if word in NEVER_DENIED:
                    unsupported(f"DENY {word}", NEVER_DENIED[word])
        return _with_grantees(reader, structs.replace(change, keys=words))
    if reader.accept("ON") and (place := next(filter(reader.accept, _PLACES), "")):
        return _on_elements(reader, change, words, place)
    # No form has matched. Refuse what is clearly Memgraph's, and leave the rest to Neo4j's grammar.
    while not reader.at_end():
        if reader.accept("ON NODES CONTAINING LABELS") or reader.accept("ON EDGES OF TYPE"):
            unsupported(
                "A permission other than CREATE, READ, UPDATE and DELETE",
                "Use these, or privileges ON GRAPH: DENY READ {key} ON GRAPH * NODES A TO role",
            )
        reader.parser.at += 1
    reader.parser.at = begin
    return None


def _read_privilege_words(reader: CommandReader) -> tuple[str, ...]:
    """Parse a list of Memgraph's privileges or permissions."""
    if reader.accept("ALL PRIVILEGES"):
        return _PRIVILEGES
    if reader.accept("*"):
        return _PERMISSIONS
    known = (*_PRIVILEGES, *_LEVELS, "NOTHING")
    words: list[str] = []
    while (not words or reader.accept(",")) and reader.next_is(*known):
        words.append(reader.expect(*known))
    return tuple(words)


def _on_elements(
    reader: CommandReader, change: ChangePrivileges, words: tuple[str, ...], place: str
) -> Action:
    """Parse the labels or types after ``place``, such as EDGES OF TYPE, and then the grantees."""
    names = reader.list_or_all(lambda: _label(reader))
    change = structs.replace(change, elements=(_PLACES[place],), names=names, keys=words)
    if len(set(names)) > 1 and place not in _OLDER_PLACES:
        change = structs.replace(change, is_label_set=True)
    if words == ("NOTHING",):
        verb = "REVOKE DENY" if change.verb == "REVOKE" else "DENY"
        change = structs.replace(change, verb=verb, keys=_PERMISSIONS)
    elif place in _OLDER_PLACES and change.verb == "GRANT":
        if names and place == "LABELS":
            unsupported(
                "GRANT ... ON LABELS with names, which needs all labels of a node,",
                "Write GRANT READ, UPDATE ON NODES CONTAINING LABELS :A, for which one is enough",
            )
        if len(words) != 1 or words[0] not in _LEVELS:
            reader.error(f"ON {place} must be preceded by one of NOTHING, {', '.join(_LEVELS)}")
        change = structs.replace(change, verb="GRANT ONLY", keys=_LEVELS[words[0]])
    if not change.keys or not set(change.keys) <= set(_PERMISSIONS):
        reader.error(
            f"ON {place} must be preceded by *, NOTHING, or some of {', '.join(_PERMISSIONS)}"
        )
    if reader.accept("MATCHING EXACTLY"):
        unsupported("MATCHING EXACTLY", "Grant one label, and GRANT NOTHING on the others")
    reader.accept("MATCHING ANY")
    return _with_grantees(reader, change)


def _label(reader: CommandReader) -> str:
    reader.expect(":")
    return reader.parser.any_name("a label or type")


def _with_grantees(reader: CommandReader, change: ChangePrivileges) -> Action:
    """Parse ``TO names`` or ``FROM names``, and add those users or roles to ``change``."""
    reader.expect("TO", "FROM")
    kind = _grantee_kind(reader)
    grantees = reader.list_of(reader.identifier)
    return structs.replace(
        change, grantees=grantees, to_roles=kind != "USER", to_users=kind != "ROLE"
    )


def _grantee_kind(reader: CommandReader) -> str:
    """Parse USER or ROLE if it stands before a name, and return it."""
    kind = reader.expect("USER", "ROLE") if reader.next_is("USER", "ROLE") else ""
    # No name follows, so the word USER or ROLE was itself the name.
    if kind and (reader.at_selection() or reader.next_is("TO", "ON", ",")):
        reader.parser.at -= 1
        return ""
    return kind


def _grantee_name(reader: CommandReader) -> Text:
    _grantee_kind(reader)
    return reader.identifier()


def _set_roles(reader: CommandReader) -> Action:
    user = _grantee_name(reader)
    roles = tuple[Text, ...]()
    if reader.keywords[0] == "SET":
        reader.expect("TO")
        roles = reader.list_of(reader.identifier)
    if reader.accept("ON"):
        unsupported(
            "A role ON one database",
            "Make a role for each database, and give it that one with GRANT DATABASE d TO role",
        )
    return SetRoles(user, roles)


def _show_roles(reader: CommandReader) -> Action:
    user = _grantee_name(reader)
    if reader.accept("ON"):  # ignore the database: roles apply to all databases
        reader.accept("DATABASE")
        reader.dashed_name()
    return ShowMembers(user, of_role=False)


def _show_privileges(reader: CommandReader) -> Action:
    if reader.accept("CURRENT USER"):
        unsupported("FOR CURRENT USER", "Write SHOW USER PRIVILEGES")
    kind = _grantee_kind(reader)
    name = reader.identifier()
    if reader.accept("ON"):
        unsupported(
            "SHOW PRIVILEGES ... ON", "Leave it out; SHOW DATABASE PRIVILEGES lists the databases"
        )
    return ShowPrivilegesFor(name, kind, only_databases="DATABASE" in reader.keywords)


MEMGRAPH_ROLE_FORMS: Final = (
    Form("SET ROLE|ROLES FOR", _set_roles, "SET ROLE FOR user TO role, ..."),
    Form("CLEAR ROLE|ROLES", lambda reader: reader.fail("FOR"), "CLEAR ROLE FOR user"),
    Form("CLEAR ROLE|ROLES FOR", _set_roles, "CLEAR ROLE FOR user"),
    Form("SHOW ROLE|ROLES FOR", _show_roles, "SHOW ROLE FOR user"),
    Form(
        "SHOW USERS FOR",
        lambda r: ShowMembers(_grantee_name(r), of_role=True),
        "SHOW USERS FOR role",
    ),
    Form("SHOW [DATABASE] PRIVILEGES FOR", _show_privileges, "SHOW PRIVILEGES FOR user_or_role"),
)
