"""ALTER CURRENT GRAPH TYPE, as in Neo4j. CLOSE and OPEN set the option ``closedSchema``.

::

    ALTER CURRENT GRAPH TYPE (SET | ADD | ALTER | DROP) { element, ... }
    ALTER CURRENT GRAPH TYPE (CLOSE | OPEN)

    element     :=  ([alias] :Label => [:Implied&...] [properties]) {REQUIRE rule}
                 |  (end)-[[alias] :TYPE => [properties]]->(end) {REQUIRE rule}
                 |  CONSTRAINT [name] FOR ((end) | ()-[end]->()) REQUIRE rule
                 |  CONSTRAINT name                                              only after DROP
    end         :=  [alias] [:Name [=>]]
    properties  :=  { key [::] type [IS (KEY | UNIQUE)], ... }

``IS`` may stand for a colon, and ``IMPLIES`` for ``=>``. Aliases are resolved here, and each key or
uniqueness constraint of an element type becomes a command of its own.

A *graph type* is a schema, and an *element type* describes one label or relationship type in it, as
in ``(p:Person => {name :: STRING})``. The arrow marks the label as the one that *identifies* the
element type. An *alias*, here ``p``, lets other elements of the command refer to it. The entry
point is ``read_graph_type_command``.
"""

from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from rayft.graph.cypher.parser.schema import read_options, read_rule, read_uniqueness
from rayft.graph.cypher.parser.types import read_type
from rayft.graph.cypher.syntax import Mode, SchemaCommand, ValueType
from rayft.graph.cypher.syntax.statements import GRAPH_TYPE, ElementType, GraphTypeBody
from rayft.graph.storage.schema import KEY, NODE, RELATIONSHIP, UNIQUE

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.parser import Parser


_ACTIONS: Final = ("SET", "ADD", "ALTER", "DROP", "CLOSE", "OPEN")


def read_graph_type_command(parser: Parser, mode: Mode) -> SchemaCommand | None:
    """Parse ALTER CURRENT GRAPH TYPE if it is next."""
    begin = parser.at
    if not all(map(parser.accept_any, ("ALTER", "CURRENT", "GRAPH"))):
        parser.at = begin
        return None
    parser.expect_word("TYPE")
    action = parser.expect_word(*_ACTIONS).lower()
    body = GraphTypeBody() if action in ("close", "open") else _BodyReader(parser, action).read()
    return SchemaCommand(action, GRAPH_TYPE, "", None, None, (), mode=mode, body=body)


class _Reference(NamedTuple):
    """A parsed ``alias:Name =>``, in which each part is optional. ``at`` is its first token."""

    entity: str
    alias: str
    name: str
    is_identifying: bool
    at: int


class _BodyReader:
    """Parses the ``{ ... }`` body of ALTER CURRENT GRAPH TYPE.

    An alias may be used before the element type that declares it.
    """

    def __init__(self, parser: Parser, action: str) -> None:
        self._parser = parser
        self._action = action
        # By (entity, name): the element type, and for a relationship its two unresolved ends.
        self._elements: dict[tuple[str, str], tuple[ElementType, list[_Reference]]] = {}
        self._constraints: list[tuple[SchemaCommand, _Reference]] = []
        self._dropped: list[str] = []
        self._aliases: dict[str, _Reference] = {}
        self._referenced: list[tuple[str, str]] = []

    def read(self) -> GraphTypeBody:
        parser = self._parser
        parser.expect("{")
        has_more = not parser.accept("}")
        while has_more:
            if parser.accept("CONSTRAINT"):
                self._constraint()
            else:
                self._element_type()
            has_more = self._has_more()
        elements = tuple(
            replace(element, source=self._resolved(ends[0]), target=self._resolved(ends[1]))
            if ends
            else element
            for element, ends in self._elements.values()
        )
        constraints = tuple(
            replace(command, label=self._resolved(owner)) for command, owner in self._constraints
        )
        return GraphTypeBody(elements, constraints, tuple(self._dropped), tuple(self._referenced))

    def _has_more(self) -> bool:
        """Consume the comma before another item and return True, or the closing brace and False."""
        if self._parser.accept("}"):
            return False
        return self._parser.accept(",") or self._parser.fail("','", "'}'")

    def _expect_symbols(self, symbols: str) -> None:
        for symbol in symbols:
            self._parser.expect(symbol)

    def _accept_colon(self) -> bool:
        return self._parser.accept(":") or self._parser.accept("IS")

    def _reference(self, entity: str) -> _Reference:
        parser = self._parser
        at = self._parser.at
        alias = "" if parser.kinds[at] in (":", "IS", ")", "]") else parser.name("':' or an alias")
        if not self._accept_colon():
            return _Reference(entity, alias, "", False, at)
        name = parser.any_name("a label" if entity == NODE else "a relationship type")
        if not name:
            parser.error("A label or type must not be empty", at=at)
        if has_arrow := parser.accept("="):
            parser.expect(">")
        return _Reference(entity, alias, name, has_arrow or parser.accept_word("IMPLIES"), at)

    def _resolved(self, reference: _Reference) -> str:
        """The label or type that a reference names; empty for ``()``."""
        if reference.is_identifying:
            self._referenced.append((reference.entity, reference.name))
        if reference.name or not reference.alias:
            return reference.name
        found = self._aliases.get(reference.alias)
        if found is None or found.entity != reference.entity:
            self._parser.error(
                f"No {reference.entity} element type of this command has the alias "
                f"`{reference.alias}`. A label or type needs a colon before it",
                at=reference.at,
            )
        return found.name

    def _element_type(self) -> None:
        """Parse one node or relationship element type.

        ``owner`` is the label or type it describes.
        """
        parser = self._parser
        if not parser.accept("("):
            parser.fail("'('", "CONSTRAINT")
        owner = self._reference(NODE)
        ends = []
        implied = []
        if parser.kinds[parser.at : parser.at + 2] == [")", "<"]:
            parser.error(
                "A relationship element type must point from left to right", at=parser.at + 1
            )
        if parser.kinds[parser.at : parser.at + 2] == [")", "-"]:
            self._expect_symbols(")-[")
            ends.append(owner)
            owner = self._reference(RELATIONSHIP)
        self._register_owner(owner)
        if not ends and self._accept_colon():
            implied = list(parser.list_of(lambda: parser.any_name("a label"), "&"))
        properties = self._properties(owner) if parser.accept("{") else None
        if ends:
            self._expect_symbols("]->(")
            ends.append(self._reference(NODE))
        parser.expect(")")
        while parser.accept("REQUIRE"):
            if self._requirement(owner, None) not in (KEY, UNIQUE):
                parser.error(
                    "An element type can have only property types and NOT NULL in its braces",
                    at=owner.at,
                )
        element = ElementType(owner.entity, owner.name, tuple(dict.fromkeys(implied)), properties)
        self._elements[owner.entity, owner.name] = element, ends

    def _register_owner(self, owner: _Reference) -> None:
        """Check that an element type has its arrow and is new, and record its alias."""
        parser = self._parser
        if not owner.is_identifying:
            parser.fail("'=>'" if owner.name else "':'")
        if (owner.entity, owner.name) in self._elements:
            parser.error(f"`{owner.name}` identifies two element types; keep one", at=owner.at)
        if owner.alias and self._aliases.setdefault(owner.alias, owner) is not owner:
            parser.error(f"Two element types have the alias `{owner.alias}`", at=owner.at)

    def _properties(self, owner: _Reference) -> tuple[tuple[str, ValueType], ...]:
        parser = self._parser
        found = dict[str, ValueType]()
        has_more = not parser.accept("}")
        while has_more:
            key = parser.any_name("a property key")
            if key in found:
                parser.error(f"The property `{key}` is declared twice", at=parser.at - 1)
            needs_operator = parser.accept("IS") or parser.kinds[parser.at] == ":"
            if not (parser.accept("::") or parser.accept_word("TYPED")) and needs_operator:
                parser.fail("'::'")
            found[key] = read_type(parser)
            if parser.accept("IS"):
                self._add_constraint(owner, None, read_uniqueness(parser, owner.entity), (key,))
            has_more = self._has_more()
        return tuple(found.items())

    def _constraint(self) -> None:
        """Parse what follows CONSTRAINT."""
        parser = self._parser
        is_named = self._action == "drop" or parser.kinds[parser.at + 1] != "("
        name = parser.name("the name of a constraint") if is_named else None
        if self._action == "drop":
            self._dropped.append(name or "")
            return
        parser.expect("FOR")
        parser.expect("(")
        if parser.accept(")"):
            self._expect_symbols("-[")
            owner = self._reference(RELATIONSHIP)
            self._expect_symbols("]-")
            parser.accept(">")
            parser.expect("(")
        else:
            owner = self._reference(NODE)
        parser.expect(")")
        parser.expect("REQUIRE")
        self._requirement(owner, name)

    def _requirement(self, owner: _Reference, name: str | None) -> str:
        """Parse the constraint after REQUIRE, and return its kind."""
        if not owner.alias:
            self._parser.error("REQUIRE needs an alias here, such as n in (n:Label)", at=owner.at)
        kind, keys, types = read_rule(self._parser, owner.entity, owner.alias)
        read_options(self._parser, "range")
        self._add_constraint(owner, name, kind, keys, types)
        return kind

    def _add_constraint(
        self,
        owner: _Reference,
        name: str | None,
        kind: str,
        keys: tuple[str, ...],
        types: ValueType | None = None,
    ) -> None:
        if self._action == "alter":
            self._parser.error(
                "ALTER changes only element types, and keeps their key and uniqueness "
                "constraints. Use ADD and DROP for a constraint",
                at=owner.at,
            )
        command = SchemaCommand("create", "constraint", kind, name, "", keys, owner.entity)
        self._constraints.append((replace(command, type=types), owner))
