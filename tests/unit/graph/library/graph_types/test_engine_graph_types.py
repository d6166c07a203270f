"""Graph types and closed schemas: the commands, the checks, the inference and the warning."""

from contextlib import suppress
from random import Random

import pytest

from rayft.graph.branches.merge import merge
from rayft.graph.branches.merged_constraints import check_constraints
from rayft.graph.engine import QueryLimits
from rayft.graph.errors import ConstraintError, GraphTypeError
from rayft.graph.storage.digest import digest
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import Vector
from tests.unit.graph.engine_support import Graph, all_ids

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]

ALTER, SHOW = "ALTER CURRENT GRAPH TYPE", "SHOW CURRENT GRAPH TYPE"
TRACKER = f"""{ALTER} SET {{
  (:Owner)-[:MAINTAINS => {{since :: DATE}}]->(p),
  (p:Package => {{name :: STRING! IS KEY, size INT | FLOAT, e :: VECTOR<FLOAT32>(2)}}),
  (m IS Maintainer IMPLIES :Owner&Person {{login IS TYPED ANY NOT NULL}}) REQUIRE m.mail IS UNIQUE,
  (:Tag => {{}}),
  (:Package =>)-[d:DEPENDS => {{note :: PROPERTY VALUE}}]->(:Package),
  CONSTRAINT pin FOR ()-[d]->() REQUIRE (d.a, d.b) IS REL UNIQUE,
  CONSTRAINT city FOR (o:Owner) REQUIRE o.city :: STRING
}}"""
CANONICAL = """{
  (:`Maintainer` => :`Owner`&`Person` {`login` :: ANY NOT NULL}),
  (:`Package` => {`e` :: VECTOR<FLOAT32 NOT NULL>(2), `name` :: STRING NOT NULL, \
`size` :: INTEGER | FLOAT}),
  (:`Tag` => {}),
  (:`Package` =>)-[:`DEPENDS` => {`note` :: PROPERTY VALUE}]->(:`Package` =>),
  (:`Owner`)-[:`MAINTAINS` => {`since` :: DATE}]->(:`Package` =>),
  CONSTRAINT `constraint_Maintainer_mail` FOR (`n`:`Maintainer` =>) REQUIRE (`n`.`mail`) IS UNIQUE,
  CONSTRAINT `constraint_key_Package_name` FOR (`n`:`Package` =>) REQUIRE (`n`.`name`) IS KEY,
  CONSTRAINT `city` FOR (`n`:`Owner`) REQUIRE (`n`.`city`) IS :: STRING,
  CONSTRAINT `pin` FOR ()-[`r`:`DEPENDS` =>]->() REQUIRE (`r`.`a`, `r`.`b`) IS UNIQUE
}"""
DATA = """CREATE (:Maintainer:Owner:Person {login: 'ann', city: 'Oslo'})
  -[:MAINTAINS]->(:Package {name: 'a', size: 1})-[:DEPENDS]->(:Package {name: 'b'})"""
BOTH = "MATCH (m:Maintainer), (p:Package {name: 'a'})"


@pytest.fixture
def graph():
    return Graph(TRACKER, DATA)


@pytest.fixture
def closed(graph):
    graph.run(f"{ALTER} CLOSE")
    return graph


def test_the_canonical_form_recreates_the_graph_type(graph):
    assert Graph().value(SHOW) == "{}"
    assert graph.value(SHOW) == Graph(f"{ALTER} SET {CANONICAL}").value(SHOW) == CANONICAL
    assert not graph.result(TRACKER).statistics
    assert graph.value(f"{SHOW} YIELD specification AS s WITH s RETURN size(s)") == len(CANONICAL)
    graph.run(f"{ALTER} SET {{}}")
    assert graph.run("SHOW CONSTRAINTS") == graph.run("SHOW RANGE INDEXES") == []


def test_element_types_are_listed_as_constraints(graph):
    columns = "type, enforcedLabel, classification, properties, propertyType, createStatement"
    listed = f"SHOW CONSTRAINTS YIELD * WHERE labelsOrTypes = ['MAINTAINS'] RETURN {columns}"
    assert sorted(graph.run(listed)) == [
        ("RELATIONSHIP_PROPERTY_TYPE", None, "dependent", ["since"], "DATE", None),
        ("RELATIONSHIP_SOURCE_LABEL", "Owner", "dependent", None, None, None),
        ("RELATIONSHIP_TARGET_LABEL", "Package", "dependent", None, None, None),
    ]
    name = graph.column("SHOW CONSTRAINTS YIELD name, enforcedLabel ORDER BY enforcedLabel")[0]
    for text in (f"DROP CONSTRAINT {name}", f"{ALTER} DROP {{CONSTRAINT {name}}}"):
        assert "belongs to the element type" in graph.error(text).message


def test_tools_for_plain_constraints_leave_element_types_alone(graph):
    for name in ("db.constraints", "apoc.meta.schema", "apoc.schema.nodes"):
        assert graph.run(f"CALL {name}()")
    graph.run("CALL schema.assert({}, {}, {}, true)")
    graph.run("CALL apoc.schema.assert({}, {})")
    assert graph.value(SHOW) == CANONICAL.partition(",\n  CONSTRAINT")[0] + "\n}"


def test_add_alter_and_drop():
    graph = Graph(f"{ALTER} ADD {{(:A => :B {{x :: INT IS KEY, y :: INT}}), (:A)-[:R =>]->()}}")
    graph.run(f"{ALTER} ALTER {{(:A => {{x :: STRING}})}}")
    graph.run("CREATE (:A {x: 'one', y: 'free'})")
    graph.run(f"{ALTER} DROP {{(:A => {{x :: STRING}}), ()-[:R =>]->()}}")
    assert graph.column("SHOW CONSTRAINTS YIELD type") == ["NODE_KEY"]
    graph.run(f"{ALTER} DROP {{CONSTRAINT constraint_key_A_x}}")
    assert graph.value(SHOW) == "{}"


@pytest.mark.parametrize(
    ("command", "words"),
    [
        ("SET {(:A =>)}", "is empty"),
        ("SET {(:A {x :: INT})}", "'=>'"),
        ("SET {(:A => {x: INT})}", "'::'"),
        ("SET {(:A => {x :: ANY})}", "needs NOT NULL"),
        ("SET {(:A => {x :: NODE})}", "NODE"),
        ("SET {(:A => {x :: INT, x :: INT})}", "twice"),
        ("SET {(:A => :B), (:A => :C)}", "two element types"),
        ("SET {(:A => :B), (:B => :C)}", "both identify"),
        ("SET {(:A)<-[:R =>]-(:B)}", "left to right"),
        ("SET {(A)-[:R =>]->()}", "has the alias `A`"),
        ("SET {(:Package =>)-[:R =>]->()}", "no node element type"),
        ("SET {(a:A => :B) REQUIRE a.x IS NOT NULL}", "in its braces"),
        ("ALTER {(:Package => :Thing)}", "must have the label `Thing`"),
        ("ADD {(:Package => {x :: INT})}", "already has"),
        ("ADD {(:A => :Tag)}", "both identify"),
        ("ADD {(:Owner => {x :: INT})}", "constraint 'city'"),
        ("ADD {CONSTRAINT FOR (p:Package) REQUIRE p.x IS NOT NULL}", "in the element type"),
        ("ALTER {(:Pakage => {x :: INT})}", "Did you mean `Package`?"),
        ("ALTER {(:Tag => {x :: INT IS KEY})}", "only element types"),
        ("ALTER {(:Package => {name :: INT, size :: INT})}", "of type `INTEGER`"),
        ("ALTER {(:Package => {name :: STRING})}", "property `size`"),
        ("ALTER {()-[:DEPENDS =>]->(:Tag)}", "target node"),
        ("ALTER {(:Maintainer => :Owner {login :: ANY!})}", "label `Person`"),
        ("DROP {(:Maintainer => :Owner)}", "another definition"),
        ("DROP {(:Package =>)}", "Drop or alter that one"),
        ("DROP {()-[:MAINTAINS =>]->()}", "type `MAINTAINS`"),
        ("DROP {CONSTRAINT city}", "property `city`"),
        ("DROP {CONSTRAINT nothing}", "nothing"),
    ],
)
def test_a_wrong_command_changes_nothing(closed, command, words):
    assert words in closed.error(f"{ALTER} {command}").message


@pytest.mark.not_randomized
def test_every_truncated_command_is_a_syntax_error():
    graph = Graph()
    for end in range(1, len(TRACKER)):
        assert graph.error(TRACKER[:end]).code.endswith("SyntaxError")


@pytest.mark.parametrize(
    ("write", "words"),
    [
        ("CREATE (:Maintainer:Owner {login: 1})", "must have the label `Person`"),
        (f"{BOTH} REMOVE m:Person", "must have the label `Person`"),
        (f"{BOTH} MERGE (m)-[:DEPENDS]->(p)", "source node to have the label `Package`"),
        (f"{BOTH} REMOVE m:Maintainer:Owner", "source node to have the label `Owner`"),
        (f"{BOTH} SET p.e = vector([1, 2, 3], 3, FLOAT32)", "VECTOR<FLOAT32 NOT NULL>(2)"),
        ("MATCH ()-[r:MAINTAINS]->() CALL apoc.refactor.invert(r) YIELD output FINISH", "its "),
        ("CALL apoc.create.node(['Maintainer'], {login: 1})", "must have the label"),
    ],
)
def test_an_open_graph_type_refuses(graph, write, words):
    assert words in graph.error(write).message


@pytest.mark.parametrize(
    ("write", "words"),
    [
        ("CREATE (:Pakage {nmae: 'x'})", "Did you mean `Package`?"),
        (f"{BOTH} SET p += {{nmae: 'x'}}", "Did you mean `name`?"),
        (f"{BOTH} CREATE (p)-[:DEPEND]->(p)", "Did you mean `DEPENDS`?"),
        (f"{BOTH} SET p:$('tag')", "Did you mean `Tag`?"),
        (f"{BOTH} REMOVE m:Maintainer", "property `login`"),
        ("MATCH ()-[r]->() SET r.note = 1", "`MAINTAINS` has the property `note`"),
        ("CREATE ()", "must have a label"),
        ("CREATE (:Tag:RayftImport {x: 1})", "property `x`"),
        ("CREATE (n:RayftImport {x: 1}) SET n:Tag", "property `x`"),
        (f"{BOTH} CREATE (p)-[:RayftImport]->(p)", "type `RayftImport`"),
    ],
)
def test_only_a_closed_schema_refuses(closed, write, words):
    assert words in closed.error(write).message
    closed.run(f"{ALTER} OPEN")
    closed.run(write)
    assert words in closed.error(f"{ALTER} CLOSE").message


@pytest.mark.parametrize(
    "write",
    [
        f"{BOTH} CREATE (p)-[:DEPENDS]->(q {{name: 'c', other: null}}) SET q:Package",
        f"{BOTH} SET p.lock = 1, p.e = vector([1, 2], 2, FLOAT32) REMOVE p.lock",
        f"{BOTH} CALL apoc.lock.nodes([p]) REMOVE p:Package DETACH DELETE p",
        "CREATE (:Owner:Tag {city: 'Rome'})",
    ],
)
def test_only_the_final_state_counts(closed, write):
    closed.run(write)


@pytest.mark.parametrize(("label", "count"), [("RayftImport", 1), ("RayftWrite", 40)])
def test_a_stored_progress_node_is_checked_when_it_gains_a_label(closed, label, count):
    closed.run(f"UNWIND range(1, {count}) AS i CREATE (:{label} {{x: i}})")
    assert "property `x`" in closed.error(f"MATCH (n:{label}) SET n:Tag").message
    closed.run(f"MATCH (n:{label}) SET n:Tag REMOVE n.x")


@pytest.mark.parametrize(
    "pattern", ["(:Person {`a``b`: 1})", "(:Owner {x: 1})", "(:Tag)-[:NEAR {x: 1}]->(:Tag)"]
)
def test_the_advice_declares_a_key_outside_element_types(closed, pattern):
    closed.run("CREATE CONSTRAINT FOR ()-[r:NEAR]->() REQUIRE r.km IS :: FLOAT")
    advice = closed.error(f"CREATE {pattern}").message.partition("To declare it, use ")[2]
    closed.run(advice.removesuffix(".").replace("<type>", "INTEGER"))
    closed.run(f"CREATE {pattern}")
    assert closed.error("CREATE (:Tag {x: 1})").message.endswith(f"{ALTER} ALTER.")


def test_a_statement_that_has_run_often_is_checked(closed):
    write = "CREATE (:Tag {extra: $value})"
    for _ in range(40):
        closed.run(write, value=None)
    assert isinstance(closed.error(write, value=1), GraphTypeError)


def test_the_log_and_a_dump_carry_the_graph_type(closed):
    assert digest(closed.replayed()) == closed.digest()
    copy = Graph(*closed.column("DUMP DATABASE"))
    assert copy.run(f"{SHOW} YIELD specification, closed") == [(CANONICAL, True)]


def _is_valid(root, is_closed):
    """The meaning of the graph type of the next test."""
    keys = {"A": {"x"}, "B": set(), "C": {"y"}}
    for node in root.nodes(all_ids(root.scan_nodes)):
        labels = set(node.labels)
        allowed = set().union(*(keys.get(label, ()) for label in labels))
        is_declared = labels and labels <= keys.keys() and node.properties.keys() <= allowed
        if ("A" in labels and "B" not in labels) or (is_closed and not is_declared):
            return False
    for link in root.relationships(all_ids(root.scan_relationships)):
        fits = "B" in root.labels_of(link.start) and "C" in root.labels_of(link.end)
        is_declared = link.type == "R" and link.properties.keys() <= {"x"}
        if (link.type == "R" and not fits) or (is_closed and not is_declared):
            return False
    return True


def _random_step(rng, root, width):
    """A step on one group of ``width`` entities, which share their fate."""
    step, label, key = WriteSet(), rng.choice("AABBCCD"), rng.choice("xy")
    values = Vector.from_values([None] * (width - 1) + [rng.choice([1, None])])
    nodes, links = (
        [*all_ids(scan).reshape(-1, width)][-2:] or [[]]
        for scan in (root.scan_nodes, root.scan_relationships)
    )
    node, link, choice = rng.choice(nodes), rng.choice(links), rng.randrange(9)
    if choice == 0 or not len(node):
        new = range(root.next_node_id, root.next_node_id + width)
        step.create_nodes(new, tuple(rng.sample("ABC", rng.randrange(4))), {key: values})
    elif choice < 3:
        new = range(root.next_relationship_id, root.next_relationship_id + width)
        step.create_relationships(new, rng.choice("RRRS"), node, rng.choice(nodes), {key: values})
    elif choice < 5:
        (step.add_label if choice == 3 else step.remove_label)(node, label)
    elif choice == 5:
        step.set_node_property(node, key, values)
    elif choice == 6 and len(link):
        step.set_relationship_property(link, key, values)
    else:
        step.delete_relationships(sorted(set(root.expand(node, "both")[1].tolist())))
        step.delete_nodes(node if choice == 7 else [])
    return step


@pytest.mark.sampled(1)
@pytest.mark.not_randomized
@pytest.mark.parametrize("is_closed", [False, True])
@pytest.mark.parametrize("width", [1, 20])
def test_random_write_sets_are_judged_by_their_outcome(is_closed, width):
    declared = "(:A => :B {x :: INT}), (:C => {y :: INT}), (:B)-[:R => {x :: INT}]->(:C)"
    root = Graph(f"{ALTER} SET {{{declared}}}", f"{ALTER} {'CLOSE' if is_closed else 'OPEN'}").root
    rng, verdicts = Random(width), []
    for _ in range(250):
        after, whole = root.fork(), WriteSet()
        for _ in range(rng.randint(1, 4)):
            after.apply(step := _random_step(rng, after, width), partial=True)
            whole.extend(step)
        verdicts.append(_is_valid(after, is_closed))
        for check, state in ((Root.check, after), (Root.apply, root)):
            passed = False
            with suppress(GraphTypeError):
                check(state, whole)
                passed = True
            assert passed == verdicts[-1], whole
    assert 0.1 < sum(verdicts) / len(verdicts) < 0.9


WIDER_TAG = f"{ALTER} ALTER {{(:Tag => {{text :: STRING}})}}"
NARROWER = f"{ALTER} ALTER {{(:Package => {{name :: STRING}})}}"
MIGRATION = [WIDER_TAG, f"{BOTH} REMOVE p.size CREATE (:Tag {{text: 'new'}})", NARROWER]
UNLABEL, LINK = "MATCH (t:Tag) REMOVE t:Owner", f"{BOTH}, (t:Tag) CREATE (t)-[:MAINTAINS]->(p)"


@pytest.mark.parametrize(
    ("in_parent", "in_branch", "conflicts"),
    [
        (["CREATE (:Tag)"], MIGRATION, []),
        (["CREATE (:Package {name: 'c', size: 1})"], MIGRATION, ["undeclared"]),
        ([], [f"{ALTER} OPEN", "CREATE (:Other)"], ["undeclared"]),
        ([UNLABEL], [LINK], ["constraint"]),
        ([LINK], [UNLABEL], ["constraint"]),
        (["CREATE (:Tag)"], [f"{ALTER} ALTER {{(:Tag => :Owner)}}"], ["constraint"]),
        ([WIDER_TAG], [WIDER_TAG.replace("STRING", "INT")], ["schema"]),
        ([f"{ALTER} ADD {{(:A => :B)}}"], [f"{ALTER} ADD {{(:B => {{}})}}"], ["schema"]),
    ],
)
def test_a_merge_keeps_the_graph_type(closed, in_parent, in_branch, conflicts):
    closed.run("CREATE (:Tag:Owner)")
    parent, branch = closed.fork(), closed.fork()
    branch.allocator = parent.allocator
    for side, script in ((parent, in_parent), (branch, in_branch)):
        for text in script:
            side.run(text)
    planned = merge(closed.root, parent.root, branch.root)
    if not conflicts:
        parent.root = planned.applied_to(parent.root)
        assert parent.run(f"{SHOW} YIELD *") == branch.run(f"{SHOW} YIELD *")
    elif not planned.conflicts:
        with pytest.raises(ConstraintError):
            planned.applied_to(parent.root)
    check_constraints(planned)
    assert [one.reason.value for one in planned.conflicts] == conflicts


def test_the_inferred_graph_type():
    graph = Graph(
        "CREATE CONSTRAINT id FOR (c:City) REQUIRE c.id IS UNIQUE",
        "CREATE CONSTRAINT FOR (c:City) REQUIRE c.zip :: STRING",
        "CREATE (:Cat:Pet {age: 1})-[:IN]->(:City {id: 1})<-[:IN {w: [1]}]-(:Dog:Pet)",
        "CREATE (:Cat:Pet {age: 0.5}), (:City:Port)",
    )
    assert graph.value("CALL db.schema.graphType()").replace("`", "").splitlines()[1:-1] == [
        "  (:Cat => :Pet {age :: INTEGER NOT NULL | FLOAT NOT NULL}),",
        "  (:City => {id :: INTEGER, zip :: STRING}),",
        "  (:Dog => :Pet),",
        "  (:Port => {}),",
        "  (:Pet)-[:IN => {w :: LIST<INTEGER NOT NULL>}]->(:City =>),",
        "  CONSTRAINT id FOR (n:City =>) REQUIRE (n.id) IS UNIQUE",
    ]


@pytest.mark.parametrize("seed", range(8))
def test_any_data_satisfies_its_inferred_graph_type(seed):
    rng, graph = Random(seed), Graph(TRACKER)
    graph.limits = QueryLimits(nested_properties=True)
    values = [1, 0.5, "x", [], [1], ["x", 1], [[1]], {"a": 1}, [{"a": 1}], b"x", None]
    write = (
        "CREATE (a:$($a))-[r:$($r)]->(b:$($b)) SET a = $map, r = $map, b.v = vector([1], 1, INT)"
    )
    for _ in range(seed + 1):
        a, b = (rng.sample(["A", "B", "a`}\n b", "MAP", "Tag"], rng.randint(1, 3)) for _ in "ab")
        graph.run(write, a=a, b=b, r=rng.choice("RS"), map={k: rng.choice(values) for k in "x`"})
    inferred = graph.value("CALL db.schema.graphType()")
    graph.run(f"{ALTER} SET {inferred}")
    graph.run(f"{ALTER} CLOSE")
    assert graph.value(SHOW) == inferred


@pytest.mark.parametrize(
    ("pattern", "ending"),
    [
        ("(:Package)-[:MAINTAINS]->(:Maintainer)", "Is the arrow reversed?"),
        ("(m:Maintainer) WITH m MATCH (m)<-[:MAINTAINS*]-()", "Is the arrow reversed?"),
        ("(p:Package) WHERE EXISTS { (p)-[:MAINTAINS]->() }", "Is the arrow reversed?"),
        ("(:Maintainer)-[:DEPENDS]-()", "(:Package)-[:DEPENDS]->(:Package)."),
        ("(:Package)-[:MAINTAINS]-(:Maintainer)", None),
        ("(:Person)-[:MAINTAINS|DEPENDS]->()", None),
        ("(:Maintainer)-[:DEPENDS*0..]->()", None),
        ("(:Popular)-[:DEPENDS]->()", None),
        ("(m:Maintainer) WITH 1 AS x MATCH (m)-[:DEPENDS]->()", None),
    ],
)
def test_a_pattern_that_cannot_match_gets_a_warning(graph, pattern, ending):
    graph.run(f"{BOTH} SET p:Popular")
    for _ in range(2):
        result = graph.result(f"MATCH {pattern} RETURN 1")
        assert bool(result.rows()) == (ending is None)
        endings = [one.description[-len(ending or "") :] for one in result.notifications]
        assert endings == ([ending] if ending else [])
