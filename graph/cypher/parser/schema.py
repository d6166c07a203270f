"""Commands that change the schema, in the spellings of Neo4j 5 and of Memgraph.

::

    CREATE [kind] INDEX [name] [IF NOT EXISTS] FOR (n:L) ON (n.a, n.b) [OPTIONS {}]          Neo4j
    CREATE [kind] INDEX [name] [IF NOT EXISTS] FOR ()-[r:T]-() ON (r.a)                      Neo4j
    CREATE LOOKUP INDEX ... FOR (n) ON EACH labels(n)                                        Neo4j
    CREATE VECTOR INDEX ... FOR (n:A|B) ON (n.a) [WITH [n.b, n.c]] [OPTIONS map]             Neo4j
    CREATE FULLTEXT INDEX ... FOR (n:A|B) ON EACH [n.a, n.b] [OPTIONS map]                   Neo4j
    CREATE INDEX ON :L    CREATE INDEX ON :L(a, b)    CREATE EDGE INDEX ON :T(a)          Memgraph
    CREATE INDEX ON :L(a) WITH CONFIG {"order": "DESC"}                                   Memgraph
    CREATE TEXT [EDGE] INDEX name ON :L(a, b)                                             Memgraph
    CREATE VECTOR [EDGE] INDEX name ON :L(a) WITH CONFIG {"dimension": 2, "capacity": 9}  Memgraph
    CALL db.index.vector.createNodeIndex(name, label, property, dimensions, similarity)      Neo4j
    DROP INDEX name [IF EXISTS]                                                              Neo4j
    DROP INDEX ON :L      DROP INDEX ON :L(a, b)      DROP EDGE INDEX ON :T(a)            Memgraph
    CREATE CONSTRAINT [name] [IF NOT EXISTS] FOR (n:L) REQUIRE rule [OPTIONS {}]             Neo4j
    CREATE CONSTRAINT ON (n:L) ASSERT rule                                                Memgraph
    DROP CONSTRAINT name [IF EXISTS]                                                         Neo4j
    DROP CONSTRAINT ON (n:L) ASSERT rule                                                  Memgraph
    DROP ALL INDEXES      DROP ALL CONSTRAINTS                                            Memgraph

    kind  :=  RANGE | TEXT | POINT
    rule  :=  properties IS [NODE | REL | RELATIONSHIP] (UNIQUE | KEY)
           |  property IS NOT NULL  |  EXISTS (property)
           |  property (IS :: | :: | IS TYPED) type

The entry point is ``read_schema_command``. It returns a ``SchemaCommand``, whose first fields are
the action, the target ("index" or "constraint"), the kind, the name, the label, the properties and
the entity ("node" or "relationship"). ``parser`` is the cursor over the tokens
(``parser/base.py``). ``at`` is the index of the next token, and ``kinds[at]`` its kind. ``accept``
consumes a token if it matches, and ``expect`` insists on it.
"""

import re
from typing import TYPE_CHECKING, Final

from rayft.graph import gql
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.parser.dialect import memgraph_show
from rayft.graph.cypher.parser.lexer import ANY_NAMES
from rayft.graph.cypher.parser.show import read_show
from rayft.graph.cypher.parser.types import read_type
from rayft.graph.cypher.syntax.label_logic import names_of

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.parser import Parser


# The providers that OPTIONS may name for each kind of index.
_PROVIDERS: Final = {
    "lookup": ("token-lookup-1.0",),
    "point": ("point-1.0",),
    "range": ("range-1.0",),
    "text": ("text-1.0", "text-2.0", "text-3.0"),
}
_ENTITIES_BY_PROCEDURE: Final = {
    "createnodeindex": "node",
    "createrelationshipindex": "relationship",
}
_REPEATED: Final = "Neo.ClientError.Schema.RepeatedPropertyInCompositeSchema"
# Matches the options that set the bounds of a point index. Neo4j needs them, and Rayft does not.
_BOUNDS: Final = re.compile(r"spatial\.(cartesian|wgs-84)(-3d)?\.(min|max)")
_INVALID_ARGUMENTS: Final = "Neo.ClientError.General.InvalidArguments"
_INDEX_WORDS: Final = {"BTREE", "EDGE", "FULLTEXT", "LOOKUP", "POINT", "RANGE", "TEXT", "VECTOR"}
# Kinds of index to which Memgraph gives names.
_NAMED_IN_MEMGRAPH: Final = ("text", "vector", "text edge", "vector edge")
_VECTOR_CONFIG: Final = ("dimension", "capacity", "metric", "resize_coefficient", "scalar_kind")
_METRICS: Final = {"cos": "COSINE", "l2sq": "EUCLIDEAN"}
_DUMP: Final = ["DUMP", "DATABASE"]  # as in Memgraph


def read_schema_command(parser: Parser, mode: s.Mode) -> s.SchemaCommand | s.ShowCommand | None:
    """Parse a schema or SHOW command if one is next."""
    kind = parser.kinds[parser.at]
    follows = parser.kinds[parser.at + 1]
    # ``CREATE (n)`` and ``CREATE p = (n)`` begin a query instead.
    if kind == "CREATE" and follows != "(" and parser.kinds[parser.at + 2] != "=":
        if follows == "CONSTRAINT":
            parser.at += 2
            return _create_constraint(parser, mode)
        parser.at += 1
        index = _index_kind(parser)
        if index is not None:
            return _create_index(parser, index, mode)
        parser.at -= 1
    elif kind == "DROP":
        parser.at += 1
        if parser.accept("ALL"):
            target = "index" if parser.accept("INDEXES") else "constraint"
            if target == "constraint" and not parser.accept("CONSTRAINTS"):
                parser.fail("INDEXES", "CONSTRAINTS")
            return s.SchemaCommand("drop", target, s.EVERY, None, None, (), mode=mode)
        if parser.accept("CONSTRAINT"):
            return _drop_constraint(parser, mode)
        index = _index_kind(parser)
        if index is not None:
            return _drop_index(parser, index, mode)
        parser.fail("INDEX", "CONSTRAINT")
    elif kind == "SHOW":
        return _read_show_command(parser, mode)
    elif kind == "CALL":
        return _index_from_procedure_call(parser, mode)
    elif [word.upper() for word in parser.values[parser.at : parser.at + 2]] == _DUMP:
        parser.at += 2
        return s.ShowCommand("dump", mode)
    return None


def _read_show_command(parser: Parser, mode: s.Mode) -> s.ShowCommand | None:
    """Parse a SHOW command. Return None if SHOW is only the first clause of a query."""
    begin = parser.at
    parser.at += 1
    command = read_show(parser, mode)
    if command.yields and parser.kinds[parser.at] not in ("EOF", ";"):
        parser.at = begin
        return None
    return memgraph_show(command) if parser.memgraph else command


def _index_from_procedure_call(parser: Parser, mode: s.Mode) -> s.SchemaCommand | None:
    """Parse ``CALL db.index.vector.createNodeIndex(...)`` as a command that creates an index."""
    words = [value.lower() for value in parser.values[parser.at + 1 : parser.at + 9]]
    if words[:-1] != ["db", ".", "index", ".", "vector", ".", words[6] if words[6:] else ""]:
        return None
    entity = _ENTITIES_BY_PROCEDURE.get(words[6])
    if entity is None:
        return None
    begin = parser.at
    parser.at += 1
    call = parser.procedure_call(parser.starts[begin])
    if len(call.arguments or ()) != 5 or call.yields:
        parser.error(f"{call.name} takes a name, a label, a property, dimensions and a similarity")
    return s.SchemaCommand(
        "create",
        "index",
        "vector",
        None,
        None,
        (),
        entity,
        mode=mode,
        options=s.ListLiteral(call.arguments or ()),
    )


# --------------------------------------------------------------------------- indexes


def _index_kind(parser: Parser) -> str | None:
    """Consume ``[kind] INDEX``, and return the kind in lower case; None if that is not next."""
    if parser.accept("INDEX"):
        return "range"
    word = parser.values[parser.at].upper()
    if word in ("TEXT", "VECTOR") and parser.values[parser.at + 1].upper() == "EDGE":
        parser.at += 2
        parser.expect("INDEX")
        return f"{word.lower()} edge"
    if word not in _INDEX_WORDS or parser.kinds[parser.at + 1] != "INDEX":
        return None
    if word == "BTREE":
        parser.error("BTREE indexes exist only in Neo4j 4; use a RANGE index instead")
    parser.at += 2
    return word.lower()


def _create_index(parser: Parser, kind: str, mode: s.Mode) -> s.SchemaCommand:
    if _is_memgraph_form(parser) or kind == "edge":
        return _index_of_memgraph(parser, "create", kind, mode)
    name = _optional_name(parser)
    if name is not None and kind in _NAMED_IN_MEMGRAPH and parser.kinds[parser.at] == "ON":
        return _named_index_of_memgraph(parser, kind, name, mode)
    if_exists = _if_not_exists(parser)
    if not parser.accept("FOR"):
        parser.fail("FOR", "ON") if name is None else parser.fail("FOR")
    properties: tuple[str, ...] = ()
    label = ""
    if kind in ("vector", "fulltext"):
        return _create_search_index(parser, kind, name, if_exists, mode)
    if kind == "lookup":
        entity = _lookup(parser)
    else:
        entity, variable, label = _pattern_with_one_name(parser)
        parser.expect("ON")
        begin = parser.at
        one = parser.kinds[begin] != "("
        properties = (_property_of(parser, variable),) if one else _property_list(parser, variable)
        if kind in ("text", "point") and len(properties) > 1:
            parser.error(
                f"A {kind.upper()} index can be on only one property; create one index per "
                "property",
                at=begin,
            )
    read_options(parser, kind)
    return s.SchemaCommand(
        "create", "index", kind, name, label, properties, entity, if_exists, mode
    )


def _create_search_index(
    parser: Parser, kind: str, name: str | s.Parameter | None, if_exists: bool, mode: s.Mode
) -> s.SchemaCommand:
    """Parse the rest of CREATE VECTOR INDEX or CREATE FULLTEXT INDEX."""
    entity, variable, labels = _pattern_with_names(parser)
    parser.expect("ON")
    if kind == "fulltext":
        parser.expect_word("EACH")
        properties = _property_list(parser, variable, ("[", "]"))
    else:
        begin = parser.at
        one = parser.kinds[begin] != "("
        properties = (_property_of(parser, variable),) if one else _property_list(parser, variable)
        if len(properties) > 1:
            parser.error(
                "A vector index can be on only one property; list filter properties after WITH, "
                "as in ON (n.embedding) WITH [n.year]",
                at=begin,
            )
        if parser.accept("WITH"):
            properties += _property_list(parser, variable, ("[", "]"))
            _check_unique(parser, properties)
    options = parser.expression() if parser.accept_word("OPTIONS") else None
    return s.SchemaCommand(
        "create",
        "index",
        kind,
        name,
        labels[0],
        properties,
        entity,
        if_exists,
        mode,
        more_labels=labels[1:],
        options=options,
    )


def _lookup(parser: Parser) -> str:
    """Parse the pattern of a lookup index, and return "node" or "relationship"."""
    at = parser.at
    path = parser.path()
    parser.expect("ON")
    parser.accept_word("EACH")
    call = parser.expression()
    if path.singles:
        entity = "relationship"
        function = "type"
        variable = path.singles[0].variable
    else:
        entity = "node"
        function = "labels"
        variable = path.nodes[0].variable
    if not (
        isinstance(call, s.FunctionCall)
        and call.name == function
        and variable is not None
        and call.arguments == (s.Variable(variable),)
    ):
        parser.error("Expected (n) ON EACH labels(n) or ()-[r]-() ON EACH type(r)", at=at)
    return entity


def _drop_index(parser: Parser, kind: str, mode: s.Mode) -> s.SchemaCommand:
    if _is_memgraph_form(parser):
        return _index_of_memgraph(parser, "drop", kind, mode)
    name = _parameter(parser) or parser.name("the name of an index")
    if_exists = _if_exists(parser)
    return s.SchemaCommand("drop", "index", "range", name, None, (), if_exists=if_exists, mode=mode)


def _index_of_memgraph(parser: Parser, action: str, kind: str, mode: s.Mode) -> s.SchemaCommand:
    """Parse Memgraph's form of an index: ``ON :Label`` or ``ON :Label(a, b)``."""
    label, properties = _memgraph_label_and_keys(parser)
    if properties and kind == "range" and parser.accept("WITH"):
        _order_config(parser)
    entity = "relationship" if kind == "edge" else "node"
    if kind in ("edge", "range"):
        kind = "range" if properties else "label"
    return s.SchemaCommand(
        action,
        "index",
        kind,
        None,
        label,
        properties,
        entity,
        mode=mode,
        lenient=action == "create",
    )


def _order_config(parser: Parser) -> None:
    """Skip ``CONFIG {"order": "DESC"}``, since every range index is readable in both directions."""
    parser.expect_word("CONFIG")
    # Each of the five tokens is matched by its kind, or by its text with or without quotes.
    for kind, words in (("{", ()), ("", ("ORDER",)), (":", ()), ("", ("ASC", "DESC")), ("}", ())):
        word = parser.values[parser.at].strip("'\"").upper()
        if parser.kinds[parser.at] != kind and word not in words:
            parser.fail('{"order": "ASC"}', '{"order": "DESC"}')
        parser.at += 1


def _memgraph_label_and_keys(parser: Parser) -> tuple[str, tuple[str, ...]]:
    """Parse ``ON :Label`` or ``ON :Label(a, b)``, and return the label and the properties."""
    parser.expect("ON")
    parser.expect(":")
    label = parser.any_name("a label")
    if not parser.accept("("):
        return label, ()
    properties = parser.list_of(parser.property_path)
    _check_unique(parser, properties)
    parser.expect(")", "','")
    return label, properties


def _named_index_of_memgraph(
    parser: Parser, kind: str, name: str | s.Parameter, mode: s.Mode
) -> s.SchemaCommand:
    """Parse the rest of Memgraph's CREATE TEXT INDEX or CREATE VECTOR INDEX, starting at ON."""
    begin = parser.at
    label, properties = _memgraph_label_and_keys(parser)
    options = None
    if kind.startswith("vector"):
        if len(properties) != 1:
            parser.error(
                "A vector index must be on exactly one property: ON :Label(property)", at=begin
            )
        options = _vector_config(parser)
    elif not properties:
        properties = ("*",)  # all string properties
    return s.SchemaCommand(
        "create",
        "index",
        "vector" if options else "fulltext",
        name,
        label,
        properties,
        "relationship" if kind.endswith("edge") else "node",
        mode=mode,
        options=options,
    )


def _vector_config(parser: Parser) -> s.MapLiteral:
    """Parse Memgraph's ``WITH CONFIG {"dimension": 2, "metric": "cos"}`` as Neo4j's options.

    The capacity and the type of the numbers are ignored.
    """
    parser.expect("WITH")
    parser.expect_word("CONFIG")
    parser.expect("{")
    found: dict[str, s.Expression] = {}
    metrics: dict[s.Expression, s.Literal] = {
        s.Literal(name): s.Literal(meaning) for name, meaning in _METRICS.items()
    }
    while not found or parser.accept(","):
        at = parser.at
        key = parser.values[at].strip("'\"")
        if key not in _VECTOR_CONFIG:
            parser.error(f"Expected one of {', '.join(_VECTOR_CONFIG)}", at=at)
        parser.at += 1
        parser.expect(":")
        found[key] = parser.expression()
        if key == "metric" and found[key] not in metrics:
            parser.error("The metric of a vector index must be 'cos' or 'l2sq'", at=at + 2)
    parser.expect("}")
    if "dimension" not in found:
        parser.error("The configuration of a vector index needs a dimension")
    config = (
        ("vector.dimensions", found["dimension"]),
        ("vector.similarity_function", metrics[found.get("metric", s.Literal("l2sq"))]),
    )
    return s.MapLiteral((("indexConfig", s.MapLiteral(config)),))


def read_options(parser: Parser, kind: str) -> None:
    """Parse and check the OPTIONS of an index, which have no effect here."""
    if not parser.accept_word("OPTIONS"):
        return
    at = parser.at
    options = parser.expression()
    if not isinstance(options, s.MapLiteral):
        parser.error("Expected a map after OPTIONS", at=at)
    what = "token lookup" if kind == "lookup" else kind
    refused = f"Could not create {what} index with specified"
    for key, value in options.items:
        if key == "indexProvider":
            wrong = _wrong_provider(kind, value)
        elif key == "indexConfig":
            wrong = _wrong_config(kind, value)
        else:
            parser.error(
                f"Failed to create {what} index: Invalid option provided, valid options are"
                " `indexProvider` and `indexConfig`.",
                at=at,
            )
        if wrong:
            text, diagnostics = wrong
            parser.error(
                f"{refused} {text}", at=at, code=_INVALID_ARGUMENTS, diagnostics=diagnostics
            )


def _wrong_provider(kind: str, value: s.Expression) -> tuple[str, gql.Diagnostics] | None:
    known = _PROVIDERS[kind]
    if value in [s.Literal(name) for name in known]:
        return None
    if not isinstance(value, s.Literal) or not isinstance(value.value, str):
        return "index provider. Expected a String.", gql.WRONG_TYPE
    text = (
        f"index provider '{value.value}'. The available index providers for the given type:"
        f" [{', '.join(known)}]."
    )
    return text, gql.INVALID_INDEX_SETTING


def _wrong_config(kind: str, value: s.Expression) -> tuple[str, gql.Diagnostics] | None:
    if not isinstance(value, s.MapLiteral):
        return "index config. Expected a map.", gql.WRONG_TYPE
    for name, bound in value.items:
        if kind != "point":
            text = f"index config: {kind} indexes have no valid config values."
            return text, gql.INVALID_INDEX_SETTING
        if not _BOUNDS.fullmatch(name):
            return f"index config. '{name}' is an unrecognized setting.", gql.INVALID_INDEX_SETTING
        if not isinstance(bound, s.ListLiteral):
            return f"index config '{name}'. Expected a list of Floats.", gql.WRONG_TYPE
    return None


# --------------------------------------------------------------------------- constraints


def _create_constraint(parser: Parser, mode: s.Mode) -> s.SchemaCommand:
    name = _optional_name(parser)
    if_exists = _if_not_exists(parser)
    lenient = _is_memgraph_form(parser) and parser.accept("ON")
    if lenient:
        verb = "ASSERT"
    elif parser.accept("FOR"):
        verb = "REQUIRE"
    else:
        parser.fail("FOR", "ON")
    entity, variable, label = _pattern_with_one_name(parser)
    if not (parser.accept("ASSERT") or parser.accept("REQUIRE")):
        parser.fail(verb)
    kind, properties, types = read_rule(parser, entity, variable)
    read_options(parser, "range")
    return s.SchemaCommand(
        "create",
        "constraint",
        kind,
        name,
        label,
        properties,
        entity,
        if_exists,
        mode,
        types,
        lenient,
    )


def _drop_constraint(parser: Parser, mode: s.Mode) -> s.SchemaCommand:
    if _is_memgraph_form(parser):
        parser.at += 1
        entity, variable, label = _pattern_with_one_name(parser)
        parser.expect("ASSERT")
        kind, properties, types = read_rule(parser, entity, variable)
        return s.SchemaCommand(
            "drop", "constraint", kind, None, label, properties, entity, mode=mode, type=types
        )
    name = _parameter(parser) or parser.name("the name of a constraint")
    if_exists = _if_exists(parser)
    return s.SchemaCommand(
        "drop", "constraint", "unique", name, None, (), if_exists=if_exists, mode=mode
    )


def read_rule(
    parser: Parser, entity: str, variable: str
) -> tuple[str, tuple[str, ...], s.ValueType | None]:
    """Parse a constraint's rule. Return its kind, its properties and any required type."""
    begin = parser.at
    if parser.accept("EXISTS"):
        return "exists", _single_property(parser, _property_list(parser, variable), begin), None
    if parser.kinds[begin] == "(":
        properties = _property_list(parser, variable, what="constraint")
    else:
        properties = parser.list_of(lambda: _property_of(parser, variable))
        _check_unique(parser, properties, "constraint")
    says_is = parser.accept("IS")
    if parser.accept("::") or (says_is and parser.accept_word("TYPED")):
        return "type", _single_property(parser, properties, begin), read_type(parser)
    if not says_is:
        parser.fail("IS", "'::'")
    if parser.accept("NOT"):
        parser.expect("NULL")
        return "exists", _single_property(parser, properties, begin), None
    return read_uniqueness(parser, entity, "NOT NULL", "':: type'", "TYPED"), properties, None


def read_uniqueness(parser: Parser, entity: str, *alternatives: str) -> str:
    """Parse ``[NODE | RELATIONSHIP] (UNIQUE | KEY)``, and return the kind of the constraint."""
    at = parser.at
    if parser.accept("NODE"):
        named = "node"
    elif parser.accept_word("RELATIONSHIP") or parser.accept_word("REL"):
        named = "relationship"
    else:
        named = entity
    if named != entity:
        parser.error(f"The constraint is on a {entity}, not on a {named}", at=at)
    if parser.accept("UNIQUE"):
        return "unique"
    if not parser.accept_word("KEY"):
        parser.fail("UNIQUE", "KEY", *alternatives)
    return "key"


def _single_property(parser: Parser, properties: tuple[str, ...], at: int) -> tuple[str, ...]:
    if len(properties) > 1:
        parser.error(
            "This kind of constraint can be on only one property; create one constraint per "
            "property",
            at=at,
        )
    return properties


# --------------------------------------------------------------------------- parts


def _parameter(parser: Parser) -> s.Parameter | None:
    at = parser.at
    return s.Parameter(parser.values[at]) if parser.accept("PARAMETER") else None


def _optional_name(parser: Parser) -> str | s.Parameter | None:
    kind = parser.kinds[parser.at]
    follows = parser.kinds[parser.at + 1]
    if (kind in ("FOR", "ON") and follows == "(") or (kind == "IF" and follows == "NOT"):
        return None
    return parser.name("a name") if kind in ANY_NAMES else _parameter(parser)


def _is_memgraph_form(parser: Parser) -> bool:
    """Whether ON is next as a keyword, and not as the name of an index or constraint."""
    return parser.kinds[parser.at] == "ON" and parser.kinds[parser.at + 1] not in ("FOR", "IF")


def _if_not_exists(parser: Parser) -> bool:
    if not parser.accept("IF"):
        return False
    parser.expect("NOT")
    parser.expect("EXISTS")
    return True


def _if_exists(parser: Parser) -> bool:
    if not parser.accept("IF"):
        return False
    parser.expect("EXISTS")
    return True


def _pattern_with_one_name(parser: Parser) -> tuple[str, str, str]:
    """Parse ``(n:Label)`` or ``()-[r:TYPE]-()``; return the entity kind, variable and name."""
    at = parser.at
    entity, variable, labels = _pattern_with_names(parser)
    if len(labels) != 1:
        parser.error("Expected (n:Label) or ()-[r:TYPE]-() with one label or type", at=at)
    return entity, variable, labels[0]


def _pattern_with_names(parser: Parser) -> tuple[str, str, tuple[str, ...]]:
    """Parse ``(n:A|B)`` or ``()-[r:R|S]-()``; return the entity kind, variable and names."""
    at = parser.at
    path = parser.path()
    nodes = path.nodes
    relationships = path.relationships
    relationship = relationships[0] if len(relationships) == 1 else None
    if isinstance(relationship, s.RelationshipPattern):
        bare = all(n == s.NodePattern(None, (), None) for n in nodes)
        plain = not (relationship.hops or relationship.properties or relationship.where)
        if bare and plain and relationship.variable and relationship.types:
            return "relationship", relationship.variable, relationship.types
    node = nodes[0]
    conditions = node.properties or node.where
    labels = node.labels if node.test is None else names_of(node.test, "|") or ()
    several = node.test is None and len(labels) > 1  # n:A:B means both labels, and is refused
    if relationships or not node.variable or not labels or several or conditions:
        parser.error("Expected (n:Label) or ()-[r:TYPE]-() with one label or type", at=at)
    return "node", node.variable, labels


def _property_list(
    parser: Parser, variable: str, brackets: tuple[str, str] = ("(", ")"), what: str = "index"
) -> tuple[str, ...]:
    """Parse property names, written ``(n.a, n.b)`` or in other brackets."""
    opening, closing = brackets
    parser.expect(opening)
    keys = parser.list_of(lambda: _property_of(parser, variable))
    _check_unique(parser, keys, what)
    parser.expect(closing, "','")
    return keys


def _property_of(parser: Parser, variable: str) -> str:
    at = parser.at
    if parser.name("a property of the variable") != variable:
        parser.error(f"Expected a property of '{variable}'", at=at)
    parser.expect(".")
    return parser.property_path()


def _check_unique(parser: Parser, keys: tuple[str, ...], what: str = "index") -> None:
    if len(set(keys)) < len(keys):
        parser.error(
            f"A property key is listed twice in the {what}",
            at=parser.at - 1,
            detail="",
            code=_REPEATED,
            diagnostics=gql.REPEATED_KEY_IN_CONSTRAINT if what == "constraint" else gql.DEFAULT,
        )
