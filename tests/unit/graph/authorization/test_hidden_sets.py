"""The hidden sets that views share, as whole statements and other views meet them."""

from collections import Counter

import numpy as np
import pytest
from msgspec.structs import replace

from rayft.graph.authorization.privileges import privileges, restrictions_of
from rayft.graph.authorization.property_conditions import PropertyCondition, operand_of
from rayft.graph.authorization.restricted import estimates, hidden
from rayft.graph.authorization.restricted.view import RestrictedRoot, restricted
from rayft.graph.cypher.planner import samples
from rayft.graph.storage.adjacency import topology
from rayft.graph.storage.cells import value_codes
from rayft.graph.storage.schema import TEXT
from rayft.graph.storage.write_set import WriteSet
from tests.unit.graph.engine_support import Graph

(_NO_DOC,) = privileges("TRAVERSE", labels=["Doc"], types=(), denied=True)
_IS_SECRET = PropertyCondition("level", "=", operand_of(1), negated=False)
NO_SECRET_DOCS = restrictions_of(privileges("ALL"), conditional={(_NO_DOC, _IS_SECRET)})

_DATA = (
    "UNWIND range(0, 299) AS i CREATE (:User {i: i, city: i % 7})"
    "-[:WROTE]->(:Doc {level: i % 3, city: i % 5})",
    "MATCH (n:User) WITH collect(n) AS users UNWIND range(0, 1499) AS i"
    " WITH users[i % 300] AS a, users[(i * i + i / 300) % 300] AS b CREATE (a)-[:KNOWS]->(b)",
)
_COUNTS = (
    "MATCH (n:User) RETURN n.city, count(*)",
    "MATCH (n:Doc) RETURN n.city, count(*)",
    "MATCH (n) RETURN n.city, count(*)",
    "MATCH (:User)-[:KNOWS]->(:User)-[:KNOWS]->(:User) RETURN count(*)",
    "MATCH (a)-[:KNOWS]-(b)-[:KNOWS]-(c)-[:KNOWS]-(a) RETURN count(*)",
    "MATCH (:User)-[:KNOWS]->()-[:KNOWS]->()-[:WROTE]->(:Doc) RETURN count(*)",
    "MATCH ()--()--() RETURN count(*)",
)


def test_counts_from_stored_matrices_and_values_leave_out_hidden_data(monkeypatch):
    monkeypatch.setattr(hidden, "_READ_IDS", 100_000)
    monkeypatch.setattr(topology, "_ENTERED", 1_000)
    monkeypatch.setattr(value_codes, "USES", 0)
    answers = Counter()

    def count_answers(name):
        shortcut = getattr(RestrictedRoot, name)

        def counted(*arguments):
            answer = shortcut(*arguments)
            answers[name, answer is not None] += 1
            return answer

        monkeypatch.setattr(RestrictedRoot, name, counted)

    count_answers("adjacency_matrix")
    count_answers("counted_property")
    graph, copy = Graph(*_DATA), Graph(*_DATA, "MATCH (n:Doc {level: 1}) DETACH DELETE n")
    graph.root = graph.root.fork()
    limits = replace(graph.limits, restrictions=NO_SECRET_DOCS)
    for text in _COUNTS * 2:
        rows = graph.transaction(limits=limits, shared=True).run(graph.engine.prepare(text)).rows()
        assert rows == copy.transaction().run(copy.engine.prepare(text)).rows(), text
    assert len(answers) == 4, "each shortcut was both offered and withheld"


@pytest.mark.parametrize("count", [3, 600])
def test_an_outdated_view_does_not_uncover_a_node_for_other_views(monkeypatch, count):
    root = Graph(f"UNWIND range(1, {count}) AS i CREATE (:Doc {{level: 0}})").root
    ids = np.arange(count)
    outdated = restricted(root, NO_SECRET_DOCS, writes=False)
    monkeypatch.setattr(hidden, "_SEARCH_IDS", 1_000_000)
    for _ in range(2):  # the view caches its verdicts
        assert outdated.nodes_alive(ids).all()
    write_set = WriteSet()
    write_set.set_values(True, 0, {"level": 1})
    root.apply(write_set)
    committed = root.fork()
    monkeypatch.setattr(hidden, "_READ_IDS", 2_000_000)
    outdated.nodes_alive(ids)
    view = restricted(committed, NO_SECRET_DOCS, writes=False)
    assert not view.has_node(0)
    assert view.label_count("Doc") == count - 1


def _without_keys(*keys):
    return restrictions_of(privileges("ALL") | privileges("READ", keys=keys, denied=True))


@pytest.mark.not_randomized
def test_estimates_are_exact_and_need_no_sample_once_the_hidden_nodes_are_known(monkeypatch):
    monkeypatch.setattr(hidden, "_READ_IDS", 100_000)
    monkeypatch.setattr(estimates._ViewEstimates, "_sample", None)
    root = Graph(*_DATA, "CREATE INDEX FOR (n:User) ON n.city").root.fork()
    view = restricted(root, NO_SECRET_DOCS, writes=False)
    assert view.type_count("WROTE") == 200
    counts = estimates.counts_of(view)
    index = root.find_index("User", ("city",))
    assert (counts.node_count, counts.label_count("Doc")) == (500, 200)
    assert (counts.relationship_count, counts.type_count("WROTE")) == (1_700, 200)
    assert (counts.index_size(index), counts.index_distinct(index)) == (300, 7)


@pytest.mark.not_randomized
@pytest.mark.parametrize(
    ("restrictions", "size", "written"),
    [(NO_SECRET_DOCS, 200, 200), (_without_keys("city"), 0, 300), (_without_keys("i"), 300, 300)],
)
def test_estimates_count_no_hidden_entry_or_relationship(monkeypatch, restrictions, size, written):
    monkeypatch.setattr(hidden, "_READ_IDS", 100_000)
    root = Graph(*_DATA, "CREATE INDEX FOR (n:Doc) ON n.city").root.fork()
    counts = estimates.counts_of(restricted(root, restrictions, writes=False))
    assert counts.index_size(root.find_index("Doc", ("city",))) == size
    assert counts.type_count("WROTE") == written


@pytest.mark.not_randomized
def test_the_planners_samples_serve_only_users_with_the_same_restrictions(monkeypatch):
    monkeypatch.setattr(samples, "_KEPT_RELATIONSHIPS_MIN", 0)
    root = Graph(*_DATA).root.fork()

    def degree(restrictions):
        view = restricted(root, restrictions, writes=False)
        return samples.Sample(view).degree("User", ("WROTE",), "out")

    assert (degree(None), degree(NO_SECRET_DOCS)) == (1, 2 / 3)
    monkeypatch.setattr(samples.Sample, "_degrees_of", None)
    assert (degree(None), degree(NO_SECRET_DOCS)) == (1, 2 / 3)


@pytest.mark.not_randomized
def test_a_transaction_that_sees_its_own_hidden_nodes_shares_no_sample(monkeypatch):
    monkeypatch.setattr(samples, "_KEPT_RELATIONSHIPS_MIN", 0)
    graph = Graph(*_DATA)
    writer = graph.transaction(limits=replace(graph.limits, restrictions=NO_SECRET_DOCS))
    create = "MATCH (n:User {i: 0}) CREATE (n)-[:WROTE]->(:Doc {level: 1})"
    writer.run(graph.engine.prepare(create)).rows()
    way = "User", ("WROTE",), "out"
    assert samples.Sample(writer.root).degree(*way) == 201 / 300
    reader = restricted(graph.root, NO_SECRET_DOCS, writes=False)
    assert samples.Sample(reader).degree(*way) == 200 / 300


@pytest.mark.not_randomized
def test_the_estimated_size_of_a_text_index_counts_no_value_of_a_hidden_label(monkeypatch):
    monkeypatch.setattr(hidden, "_READ_IDS", 100_000)
    root = Graph(
        *_DATA,
        "MATCH (n:User) WHERE n.i < 10 SET n.mail = 'u' + n.i",
        "MATCH (n:Doc {level: 1}) SET n.mail = 'hidden'",
        "CREATE TEXT INDEX FOR (n:User) ON n.mail",
    ).root.fork()
    counts = estimates.counts_of(restricted(root, NO_SECRET_DOCS, writes=False))
    assert counts.index_size(root.find_index("User", ("mail",), TEXT)) == 10


@pytest.mark.not_randomized
def test_many_restrictions_displace_only_each_others_samples(monkeypatch):
    monkeypatch.setattr(samples, "_KEPT_RELATIONSHIPS_MIN", 0)
    root = Graph(*_DATA).root.fork()
    every = [_without_keys(f"key{number}") for number in range(20)]
    for restrictions in (None, *every):
        samples.Sample(restricted(root, restrictions, writes=False))
    assert [*samples._KNOWN[root.type_names]] == [None, *every[-samples._KEPT_VIEWS_MAX :]]
