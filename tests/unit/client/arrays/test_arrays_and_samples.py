"""Results, subgraphs and samples as arrays, on real servers in one process."""

import asyncio
import pickle
import sys
from types import SimpleNamespace

import numpy as np
import pytest
from bolt_cluster import BoltCluster
from numpy.testing import assert_array_equal

import rayft
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.bolt import status as codes
from rayft.client.handle_result import Result
from rayft.graph.algorithms import array_procedures

pytestmark = pytest.mark.extended(needs="whole servers")

GRAPH = """
CREATE (o:Other), (a:P {name: 'a', age: 1, x: [0.5, 1.0], odd: [1], rare: [1.0, 2.0]}),
  (b:P {name: 'b', age: 2, x: [1.5, 2.0], odd: [1, 2]}), (c:P {name: 'c', x: [2.5, 3.0], odd: [1]}),
  (a)-[:R {w: 2}]->(b), (a)-[:R {w: 3}]->(b), (b)-[:R {w: 7}]->(c), (c)-[:S]->(a), (o)-[:R]->(a)
"""
CLIQUE = """
UNWIND range(0, 19) AS i CREATE (n:N {i: i, pay: i}) WITH collect(n) AS all
UNWIND all AS a UNWIND all AS b CREATE (a)-[:R]->(b)
"""


@pytest.fixture(scope="module")
def db():
    with BoltCluster() as cluster:
        cluster.leader()
        with rayft.connect(f"neo4j://{cluster.address()}") as handle:
            handle.query(GRAPH)
            yield handle


@pytest.fixture(params=["labels", "small pages", "result"])
def subgraph(request, db, monkeypatch):
    if request.param == "result":
        return db.query("MATCH p = (:P)-[:R]->(:P) RETURN p").to_subgraph
    if request.param == "small pages":
        monkeypatch.setattr(array_procedures, "_PAGE_BYTES", 8)
        monkeypatch.setattr(array_procedures, "_FEATURE_ROWS", 1)
    return lambda **features: db.subgraph("P", "R", **features)


@pytest.mark.sampled(1)
def test_a_subgraph_and_the_way_back(db, subgraph):
    graph = subgraph(
        features={"name": None, "age": -1, "x": None, "rare": (0, 0)}, edge_features="w"
    )
    ids = db.query("MATCH (n:P) RETURN id(n) AS id ORDER BY n.name").to_numpy()["id"]
    assert_array_equal(graph.node_ids, ids, strict=True)
    assert graph.positions([ids[2], 0, 99, ids[0]]).tolist() == [2, -1, -1, 0]
    assert graph.features["name"].tolist() == ["a", "b", "c"]
    assert [one.dtype for one in graph.features.values()] == ["O", "i8", "f4", "f4"]
    rows = [[1, 0.5, 1, 1, 2], [2, 1.5, 2, 0, 0], [-1, 2.5, 3, 0, 0]]
    assert_array_equal(graph.feature_matrix(), np.array(rows, "f4"), strict=True)
    assert graph.adjacency().toarray().tolist() == [[0, 2, 0], [0, 0, 1], [0, 0, 0]]
    assert graph.adjacency("w").toarray().tolist() == [[0, 5, 0], [0, 0, 7], [0, 0, 0]]
    weights = dict(map(tuple, db.query("MATCH ()-[r]->() RETURN id(r), r.w")))
    assert graph.edge_features["w"].tolist() == [weights[i] for i in graph.relationship_ids]


def test_features_that_make_no_array(subgraph, monkeypatch):
    for features, message in [
        ("age", "has no property 'age'"),
        ("misspelt", "has no property"),
        ("odd", "a feature must have the same length"),
        ({"rare": 0}, r"numpy.zeros\(\(2,\)\)"),
    ]:
        with pytest.raises(rayft.RayftError, match=message):
            subgraph(features=features)
    for name, message in [("name", "not numbers"), ("x", "not among")]:
        with pytest.raises(rayft.FrameError, match=message):
            subgraph(features="name").feature_matrix(name)
    monkeypatch.setitem(sys.modules, "torch", None)
    with pytest.raises(rayft.MissingPackageError, match="pip install torch"):
        subgraph().to_torch_geometric()


def test_nothing_gives_empty_arrays(db):
    sampler, result = db.sampler(features="x", freeze=False), db.query("UNWIND [] AS n RETURN n")
    for graph in (db.subgraph("None"), result.to_subgraph(), sampler.sample([], [2], seed=1)):
        assert graph.edge_index.shape == (2, 0) and graph.positions([1]).tolist() == [-1]
    assert sampler.walks([], 3, seed=1).shape == (0, 4)
    assert db.sampler(types="None", freeze=False).walks([1], 1, seed=1).tolist() == [[1, -1]]


def test_a_misspelt_name_gets_a_warning(db, caplog):
    db.subgraph("P", "R", features="name", edge_features="w")
    assert "misspelled" not in caplog.text
    db.subgraph(["P", "Ohter"], features={"nmae": ""})
    db.sampler(types=["R", "no`such"]).close()
    for words in ("label `Ohter`", "mean Other", "key `nmae`", "type `no`such`"):
        assert words.replace("`", "") in caplog.text.replace("`", "")


@pytest.mark.parametrize("length", [2, 64])
@pytest.mark.parametrize(
    ("dtype", "stored"),
    [
        ("f4", "row"),
        ("f8", "row"),
        ("i8", "row"),
        ("i1", "vector(row, size(row), INTEGER8)"),
        ("f4", "vector(row, size(row), FLOAT32)"),
    ],
)
def test_embeddings_have_their_stored_type(db, dtype, stored, length):
    matrix = (100 * np.random.default_rng(1).random((40, length))).astype(dtype)
    matrix[0] = 0
    db.query("MATCH (n:E) DELETE n")
    db.query(f"UNWIND $rows AS row CREATE (:E {{e: {stored}}})", rows=matrix)
    for found in (
        db.subgraph("E", features="e").features,
        db.query("MATCH (n:E) RETURN n").to_subgraph(features="e").features,
        db.query("MATCH (n:E) RETURN n.e AS e").to_numpy(),
    ):
        assert_array_equal(found["e"], matrix, strict=True)
        assert found["e"].flags.writeable


@pytest.mark.parametrize(
    ("values", "expected", "dtype"),
    [
        ("1, null", [1, np.nan], "f8"),
        ("9007199254740993, null", [2**53 + 1, None], "O"),
        ("'a', null", ["a", None], "O"),
        ("true", [True], "?"),
        ("null, [0.5, 1]", [[np.nan, np.nan], [0.5, 1]], "f4"),
        ("vector([1, 2], 2, FLOAT64)", [[1, 2]], "f8"),
        ("[1, 2], null", [[1, 2], None], "O"),
        ("[1.0], [1.0, 2.0]", [[1.0], [1.0, 2.0]], "O"),
        ("", [], "O"),
    ],
)
def test_a_column_as_an_array(db, values, expected, dtype):
    result = db.query(f"UNWIND [{values}] AS x RETURN x")
    for _ in range(2):
        assert_array_equal(result.to_numpy()["x"], np.array(expected, dtype), strict=True)


def test_all_blocks_of_a_dataset_have_the_same_matrices(db):
    from ray.data.block import BlockAccessor

    from rayft.handle.ray_datasets import QueryDatasource

    db.query("UNWIND range(1, 2000) AS i CREATE (:D {i: i})")
    query = """MATCH (n:D) WHERE n.i > $least RETURN [n.i, 0.5] AS narrow,
        [CASE n.i WHEN 2000 THEN 0.1 ELSE 0.5 END] AS wide,
        CASE n.i WHEN 2000 THEN [0.5] END AS rare"""
    for least in (0, 1_998):  # the second leaves parts without rows
        source = QueryDatasource(db, query, {"least": least}, None, tensors=True)
        blocks = [block for task in source.get_read_tasks(4) for block in task()]
        assert all(block.schema == blocks[0].schema for block in blocks)
        batches = [BlockAccessor.for_block(block).to_numpy() for block in blocks if len(block)]
        whole = db.query(query, least=least).to_numpy()
        assert [one.dtype for one in whole.values()] == ["f4", "f8", "f4"]
        for name, matrix in whole.items():
            found = np.concatenate([batch[name] for batch in batches])
            assert_array_equal(np.sort(found, axis=0), np.sort(matrix, axis=0), strict=True)


def drawn(sampler):
    ids = sampler.node_ids()[:3]
    sample = sampler.sample(ids, [3, 2], seed=np.int64(4))
    arrays = sample.node_ids, sample.edge_index, sample.relationship_ids, sample.features["i"]
    return [one.tolist() for one in (*arrays, sampler.walks(ids, 5, seed=4))]


def test_one_state_on_all_servers_despite_writes_and_a_failover():
    with BoltCluster() as cluster:
        leader = cluster.leader()
        with rayft.connect(f"neo4j://{cluster.address(leader)}") as db:
            db.query(CLIQUE)
            with db.sampler("N", features="i") as sampler:
                first, copy = drawn(sampler), pickle.loads(pickle.dumps(sampler))
                db.query("MATCH (n) WHERE n.i % 2 = 1 DETACH DELETE n")
                assert drawn(db.sampler("N", features="i", freeze=False)) != first
                for server in (1, 2, 3):
                    with rayft.connect(f"bolt://{cluster.address(server)}") as direct:
                        state = direct.use(sampler.database.name)
                        assert drawn(state.sampler(features="i", freeze=False)) == first
                copy.close()
                cluster.kill(leader)
                cluster.kill_gateway(leader)
                assert drawn(copy) == drawn(sampler) == first
            copy.database.close()
            assert not db.query("SHOW BRANCHES").all()
            with pytest.raises(rayft.QueryError, match="sampler was closed"):
                drawn(sampler)


@pytest.mark.parametrize(
    "write",
    [
        lambda db, state: state.query("CREATE (:Lost)"),
        lambda db, state: state.query("CREATE INDEX FOR (n:Lost) ON (n.x)"),
        lambda db, state: state.query("UNWIND [1] AS i CALL () { CREATE (:Lost) } IN TRANSACTIONS"),
        lambda db, state: state.execute_write(lambda tx: tx.query("CREATE (:Lost)")),
        lambda db, state: state.write([{"x": 1}], "CREATE (:Lost {x: row.x})"),
        lambda db, state: state.import_nodes([{"x": 1}], "Lost"),
        lambda db, state: db.use(state.name).query("CREATE (:Lost)"),
        lambda db, state: db.query(f"USE `{state.name}` CREATE (:Lost)"),
    ],
)
def test_a_write_to_the_sampled_state_is_refused(db, write):
    with db.sampler() as sampler:
        with pytest.raises(rayft.RayftError, match="frozen state of a sampler"):
            write(db, sampler.database)
        assert not sampler.database.query("CALL rayft.branch.diff()").all()
    assert not db.query("SHOW BRANCHES").all()


def test_the_sampled_state_takes_projections_and_a_similar_branch_takes_writes(db):
    with db.sampler() as sampler, db.branch("sampler-trial") as own:
        project = "CALL gds.graph.project('sampled', 'P', '*') YIELD nodeCount RETURN nodeCount"
        assert sampler.database.query(project).single()[0] == 3
        assert own.query("CREATE (n:Kept) RETURN count(n)").single()[0] == 1


def test_an_answer_that_breaks_off_is_asked_for_again(db, monkeypatch):
    def broken(result):
        monkeypatch.undo()
        yield next(iter(result))
        raise rayft.QueryError(codes.DATABASE_UNAVAILABLE, "lost")

    monkeypatch.setattr(Result, "__iter__", broken)
    assert len(db.subgraph("P").node_ids) == 3


@pytest.mark.timeout(50)  # the retries of a call would take a minute
def test_a_call_beyond_a_limit_fails_and_is_not_repeated(db):
    with pytest.raises(rayft.QueryError, match="memory"):
        db.sampler(freeze=False).walks([1] * 100_000, 100_000, seed=1)


def test_an_epoch_starts_at_each_node_once(db):
    async def run():
        async with await db.asampler("P") as sampler:
            ids = await sampler.anode_ids()
            batches = list(sampler.batches(ids, [1], batch_size=2, seed=1))
            assert [one.batch_size for one in batches] == [2, 1]
            assert {i for one in batches for i in one.node_ids[: one.batch_size]} == set(ids)
            with pytest.raises(TypeError, match=r"id\(n\)"):
                await sampler.asample(ids > 1, [1], seed=1)

    asyncio.run(run())


def test_a_user_samples_only_what_the_user_may_see():
    settings = AuthenticationSettings(True, ("ada", passwords.hash_password("her password")))
    with BoltCluster(1, settings) as cluster:
        cluster.leader()
        with rayft.connect(cluster.address(), auth=("ada", "her password")) as db:
            db.run_script(f"""{CLIQUE};
                MATCH (n) SET n.pay = [x IN range(1, 64) | 0.5];
                MATCH (n) WHERE n.i >= 10 SET n:Secret;
                CREATE USER bob SET PASSWORD 'his password' CHANGE NOT REQUIRED;
                CREATE ROLE learner; GRANT ROLE learner TO bob;
                GRANT ACCESS ON DATABASE neo4j TO learner;
                GRANT MATCH {{*}} ON GRAPH neo4j TO learner;
                DENY TRAVERSE ON GRAPH neo4j NODES Secret TO learner""")
            with rayft.connect(cluster.address(), auth=("bob", "his password")) as bob:
                with pytest.raises(rayft.QueryError, match="freeze=False"):
                    bob.sampler()
                db.query("GRANT BRANCH ON DATABASE neo4j TO learner")
                sampler = bob.sampler(features={"i": None, "pay": np.zeros(64)})
                assert sampler.sample([0], [-1], seed=1).features["pay"].all()
                db.query("DENY READ {pay} ON GRAPH neo4j TO learner")
                assert not sampler.sample([0], [-1], seed=1).features["pay"].any()
                assert bob.subgraph().adjacency().toarray().tolist() == [[1] * 10] * 10
                with pytest.raises(rayft.QueryError, match="no node with the id 15"):
                    sampler.walks([15], 1, seed=1)
                db.query("MATCH (n:Secret) DETACH DELETE n")
                assert drawn(sampler) == drawn(db.sampler(features="i"))


@pytest.fixture
def numpy_as_torch(monkeypatch):
    """PyTorch is too large for these tests. ``make slow`` runs the guide with the real one."""
    rng = np.random.default_rng(1)
    torch = SimpleNamespace(from_numpy=np.asarray, randint=lambda high, _: rng.integers(high))
    monkeypatch.setitem(sys.modules, "torch", torch)
    monkeypatch.setitem(sys.modules, "torch_geometric.data", SimpleNamespace(Data=SimpleNamespace))


def test_a_loader_serves_every_epoch_and_numbers_rows_of_the_whole_graph(db, numpy_as_torch):
    whole = db.subgraph("P", "R", features="x", edge_features="w")
    with db.sampler("P", "R", features="x", edge_features="w") as sampler:
        loader = sampler.loader([-1], batch_size=2, shuffle=True, x="x", edge_attr="w", e_id=True)
        orders = set()
        for _ in range(5):
            batches = list(loader)
            assert len(batches) == len(loader) == 2
            orders.add(tuple(np.concatenate([one.n_id[: one.batch_size] for one in batches])))
            for batch in batches:
                assert_array_equal(whole.features["x"][batch.n_id], batch.x)
                assert_array_equal(whole.node_ids[batch.n_id], batch.node_id)
                assert_array_equal(whole.edge_features["w"][batch.e_id], batch.edge_attr[:, 0])
        assert len(orders) > 1 and all(sorted(order) == [0, 1, 2] for order in orders)


def test_a_loader_starts_at_rows_or_at_a_mask(db, numpy_as_torch):
    sampler = db.sampler("P", "R", freeze=False)
    for nodes, expected in [([2, 0], [(2, 0), (0, 1)]), ([False, True, True], [(1, 1), (2, 2)])]:
        assert [(one.n_id[0], one.input_id[0]) for one in sampler.loader([1], nodes)] == expected
    assert len(list(sampler.loader([1], batch_size=2, drop_last=True))) == 1
    for nodes in ([3], [-1], [True], [0.5], [1, 1]):
        with pytest.raises(ValueError, match="input_nodes"):
            sampler.loader([1], nodes)
