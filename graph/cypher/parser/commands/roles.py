"""The grammar of the commands about roles and privileges.

::

    CREATE [OR REPLACE] ROLE r [IF NOT EXISTS] [AS COPY OF s]
    RENAME ROLE r [IF EXISTS] TO s                 DROP ROLE r [IF EXISTS]
    GRANT | DENY privilege ON scope TO r, ...      REVOKE [GRANT | DENY] privilege ON scope FROM r
    scope: DBMS | ALL DATA | HOME DATABASE | DATABASE[S] * | DATABASE[S] d, ...
         | (HOME GRAPH | GRAPH[S] * | GRAPH[S] d, ...) [NODES | RELATIONSHIPS | ELEMENTS * | A, ...]

``syntax/privileges.py`` lists the privileges. Names of roles, users and databases may be
parameters. ``memgraph_roles.py`` has Memgraph's forms, and ``property_rules.py`` has property-based
privileges (``FOR pattern``).

A function that takes a ``reader`` (``reader.py``) parses what follows the keywords of one ``Form``,
and returns the *action* that the gateway will run. The table at the end pairs keywords with these
functions. A privilege is parsed in steps, each of which adds fields to a ``ChangePrivileges``: the
words (``READ``), the *qualifier* (``{name}``), the *scope* (``ON GRAPH * NODES Person``), and the
roles.
"""

from typing import Final

from msgspec import structs

from rayft.graph.cypher.parser.commands.memgraph_roles import (
    MEMGRAPH_ROLE_FORMS,
    read_memgraph_privileges,
)
from rayft.graph.cypher.parser.commands.property_rules import read_property_rule
from rayft.graph.cypher.parser.commands.reader import CommandReader, Form, spellings, unsupported
from rayft.graph.cypher.parser.lexer import ANY_NAMES
from rayft.graph.cypher.syntax.commands import (
    Action,
    ChangePrivileges,
    CreateRole,
    DropRole,
    RenameRole,
)
from rayft.graph.cypher.syntax.privileges import (
    DEFINITIONS,
    NODE,
    RELATIONSHIP,
    PrivilegeAction,
    PrivilegeScope,
    Qualifier,
)


def _actions_by_spelling() -> dict[str, list[PrivilegeAction]]:
    """The privileges that each spelling may mean, the longest spellings first."""
    found: dict[str, list[PrivilegeAction]] = {}
    for action, definition in DEFINITIONS.items():
        others = (" ".join(words) for words in spellings(definition.spellings) if words)
        for words in {definition.words, *others} - {""}:
            found.setdefault(words, []).append(action)
    return dict(sorted(found.items(), key=lambda item: -len(item[0].split())))


_ACTIONS: Final = _actions_by_spelling()
# The Neo4j privileges that Rayft cannot enforce, each with advice for the user.
_UNSUPPORTED: Final = {
    "IMMUTABLE": "Leave the word out",
    "EXECUTE BOOSTED": "A procedure always runs with its user's privileges. For db.cdc.query, "
    "grant READ CHANGES on the database",
    "SHOW SETTING": "Whoever may use a database may list the settings",
    "SHOW SETTINGS": "Whoever may use a database may list the settings",
    "SET AUTH": "Grant SET PASSWORD",
    **{
        f"{verb}COMPOSITE DATABASE": "Composite databases are not supported"
        for verb in ("", "CREATE ", "DROP ", "ALTER ")
    },
    **{
        f"{verb}AUTH RULE": "Map the groups of tokens to roles with --auth_oidc_group_to_role"
        for verb in ("", "CREATE ", "DROP ", "ALTER ", "RENAME ", "SHOW ")
    },
    **{f"{verb}USER METADATA": "Users have no metadata" for verb in ("", "SET ", "SHOW ")},
}
_ELEMENTS: Final = {
    **dict.fromkeys(("NODE", "NODES"), (NODE,)),
    **dict.fromkeys(("RELATIONSHIP", "RELATIONSHIPS"), (RELATIONSHIP,)),
    **dict.fromkeys(("ELEMENT", "ELEMENTS"), (NODE, RELATIONSHIP)),
}
_SCOPES: Final = {
    "DBMS": PrivilegeScope.DBMS,
    "ALL DATA": PrivilegeScope.DATA,
    **dict.fromkeys(("HOME DATABASE", "DATABASE", "DATABASES"), PrivilegeScope.DATABASE),
    **dict.fromkeys(("HOME GRAPH", "GRAPH", "GRAPHS"), PrivilegeScope.GRAPH),
}
_IN_PATTERNS: Final = ANY_NAMES | {".", "*"}


def _create(reader: CommandReader) -> Action:
    if "IMMUTABLE" in reader.keywords:
        unsupported("IMMUTABLE", _UNSUPPORTED["IMMUTABLE"])
    name, if_not_exists = reader.new_name()
    replaces = reader.replaces(if_not_exists)
    original = reader.identifier() if reader.accept("AS COPY OF") else None
    return CreateRole(name, original, replaces, if_not_exists)


def _rename(reader: CommandReader) -> Action:
    name = reader.identifier()
    if_exists = reader.accept("IF EXISTS")
    reader.expect("TO")
    return RenameRole(name, reader.identifier(), if_exists)


def _drop(reader: CommandReader) -> Action:
    return DropRole(reader.identifier(), reader.accept("IF EXISTS"))


def _privileges(reader: CommandReader) -> Action:
    # Rewind to just after the verb. ROLE MANAGEMENT ON is among a form's keywords only to tell that
    # form from GRANT ROLE or REVOKE ROLE.
    reader.parser.at -= len(reader.keywords) - 1
    verb = reader.name = reader.keywords[0]
    if verb == "REVOKE" and reader.next_is("GRANT", "DENY"):
        verb += " " + reader.expect("GRANT", "DENY")
    if (of_memgraph := read_memgraph_privileges(reader, verb)) is not None:
        return of_memgraph
    for words, remedy in _UNSUPPORTED.items():
        if reader.accept(words):
            unsupported(words, remedy)
    words = next(filter(reader.accept, _ACTIONS), "")
    if not words:
        reader.fail("ROLE", "a privilege, such as ACCESS, MATCH {*} or WRITE")
    change = _read_qualifier(reader, ChangePrivileges(verb, _ACTIONS[words][0]))
    change = _read_scope(reader, change, words)
    if change.action is PrivilegeAction.MERGE and "DENY" in verb:
        unsupported("DENY MERGE", "Deny CREATE or SET PROPERTY")
    reader.expect("FROM" if verb.startswith("REVOKE") else "TO")
    return structs.replace(change, grantees=reader.list_of(reader.identifier))


def _read_qualifier(reader: CommandReader, change: ChangePrivileges) -> ChangePrivileges:
    """Parse a privilege's qualifier before ON: property keys, labels, users or name patterns."""
    match DEFINITIONS[change.action].qualifier:
        case Qualifier.KEYS:
            reader.expect("{")
            change = structs.replace(change, keys=_names(reader))
            reader.expect("}")
        case Qualifier.LABELS:
            change = structs.replace(change, names=_names(reader), elements=(NODE,))
        case Qualifier.USERS if reader.accept("("):
            change = structs.replace(change, names=reader.list_or_all(reader.identifier))
            reader.expect(")")
        case Qualifier.PATTERNS:
            change = structs.replace(change, names=reader.list_of(lambda: _pattern(reader)))
    return change


def _read_scope(reader: CommandReader, change: ChangePrivileges, words: str) -> ChangePrivileges:
    """Parse ON and the scope, which decides which privilege ``words`` (such as ALL) means."""
    reader.expect("ON")
    if reader.next_is("CIDR"):
        unsupported("LOAD ON CIDR", "Grant LOAD ON ALL DATA")
    actions = {DEFINITIONS[action].scope: action for action in _ACTIONS[words]}
    place = reader.expect(*(place for place, scope in _SCOPES.items() if scope in actions))
    scope = _SCOPES[place]
    change = structs.replace(change, action=actions[scope], home=place.startswith("HOME"))
    if scope in (PrivilegeScope.DATABASE, PrivilegeScope.GRAPH) and not change.home:
        change = structs.replace(change, databases=reader.list_or_all(reader.dashed_name))
    qualifier = DEFINITIONS[change.action].qualifier
    if scope is not PrivilegeScope.GRAPH or qualifier is Qualifier.LABELS:
        return change
    if reader.accept("FOR"):
        return read_property_rule(reader, change)
    if qualifier is Qualifier.NONE or not reader.next_is(*_ELEMENTS):
        return structs.replace(change, elements=(NODE, RELATIONSHIP))
    change = structs.replace(
        change, elements=_ELEMENTS[reader.expect(*_ELEMENTS)], names=_names(reader)
    )
    reader.accept("( * )")  # Neo4j 4 prints this suffix, which has no effect
    return change


def _names(reader: CommandReader) -> tuple[str, ...]:
    """Parse a list of labels, types or keys. Return an empty tuple for ``*``."""
    return reader.list_or_all(lambda: reader.parser.any_name("a name or '*'"))


def _pattern(reader: CommandReader) -> str:
    """Parse a dotted name that may contain the wildcard ``*``, such as ``apoc.*``.

    A name with the wildcard ``?`` must be written in backquotes.
    """
    parser = reader.parser
    begin = reader.parser.at
    while parser.kinds[parser.at] in _IN_PATTERNS and (
        parser.at == begin or parser.starts[parser.at] == parser.ends[parser.at - 1]
    ):
        parser.at += 1
    if parser.at == begin:
        reader.fail("a name or '*'")
    return "".join(parser.values[begin : parser.at])


_CREATE: Final = "CREATE [OR REPLACE] ROLE name [IF NOT EXISTS] [AS COPY OF other]"
_SCOPE: Final = "privilege ON DBMS | DATABASE name | GRAPH name [NODES label | RELATIONSHIPS type]"
_GRANT: Final = f"GRANT | DENY {_SCOPE} TO role, or GRANT ROLE role TO user"
_REVOKE: Final = f"REVOKE [GRANT | DENY] {_SCOPE} FROM role, or REVOKE ROLE role FROM user"
ROLE_FORMS: Final = (
    Form("CREATE [IMMUTABLE] ROLE", _create, _CREATE),
    Form("CREATE OR REPLACE [IMMUTABLE] ROLE", _create, _CREATE),
    Form("RENAME ROLE", _rename, "RENAME ROLE name [IF EXISTS] TO new_name"),
    Form("DROP ROLE", _drop, "DROP ROLE name [IF EXISTS]"),
    Form("GRANT|DENY", _privileges, _GRANT),
    Form("GRANT ROLE MANAGEMENT ON", _privileges, _GRANT),
    Form("REVOKE", _privileges, _REVOKE),
    Form("REVOKE ROLE MANAGEMENT ON", _privileges, _REVOKE),
    *MEMGRAPH_ROLE_FORMS,
)
