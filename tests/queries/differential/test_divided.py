"""Random reads give the same answer in one piece and in parts, also for restricted users."""

import re
from collections import Counter
from random import Random

import pytest

from rayft.graph.cypher.codegen import NEVER
from rayft.graph.cypher.functions import aggregates
from rayft.graph.cypher.rules import parallel_plan
from rayft.graph.cypher.statements import parallel_execution as choice
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.storage.store import IdAllocator, Root
from tests.queries.differential.compare import _INDEXES, _NOW, Difference
from tests.queries.differential.counted import _Maker, _named
from tests.queries.differential.divided import PARALLEL, ShuffledWorkers
from tests.queries.differential.restricted import _random_grants, _restrictions
from tests.queries.randomized.settings import COUNTING, applied
from tests.queries.randomized.thresholds import extremes

pytestmark = pytest.mark.extended(needs="generated cases")

UNIQUE = tuple(f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.u IS UNIQUE" for label in "AB")


def _random_graph(random: Random) -> str:
    count, parts = random.randint(3, 7), []
    for number in range(count):
        labels = "".join(f":{label}" for label in "ABC" if random.random() < 0.7)
        k, s = random.choice(("null", 0, 1, 2, 2)), random.choice(("null", "'a'", "'b'"))
        parts.append(f"(n{number}{labels} {{i: {number}, k: {k}, s: {s}}})")
    has_loops = random.random() < 0.7  # without any, a pattern has other terms
    for _ in range(random.randint(count, 2 * count + 2)):
        a, b, w = random.randrange(count), random.randrange(count), random.randint(0, 3)
        b = b if has_loops or a != b else (a + 1) % count
        parts.append(f"(n{a})-[:{random.choice('RRS')} {{w: {w}}}]->(n{b})")
    return f"CREATE {', '.join(parts)}"


def _changed(root, texts):
    engine, ids = Engine(), IdAllocator(root.next_node_id, root.next_relationship_id)
    transaction = Transaction(engine, root.fork(), ids, now=_NOW, random=Random(0), explicit=True)
    for text in texts:
        transaction.run(engine.prepare(text)).rows()
    return transaction.root


def _way(random):
    return random.choice(({}, extremes(*COUNTING), {"indexes": True, "chunk_rows": 3}))


def _statement(random):
    """A read whose answer does not depend on the order of its rows, unless it sorts them."""
    maker, pick = _Maker(random), random.choice
    if random.random() < 0.4:
        return maker.statement()
    body = maker.match(pick((1, 1, 2, 3)), pick((":A", ":B", "")))
    body = pick((body, f"UNWIND [0, 2] AS x MATCH (n0:A) WHERE n0.k >= x {body}"))
    body += f" {maker.clause()}" if random.random() < 0.3 else ""
    a, b = pick(maker.nodes), pick(maker.nodes + maker.optional)
    others = (f"size(collect({b}.k))", f"stDev({a}.k)", f"percentileDisc({b}.i, 0.5)")
    others += (f"avg(DISTINCT {b}.k)", f"sum(duration({{days: {b}.k}}))", f"min([{a}.k, {b}.s])")
    keys = [pick((f"{a}.u", f"{maker.nodes[0]}.u", f"{b}.k", a, f"[{b}]")) for _ in range(2)]
    aggregates = [pick((maker.aggregate(), pick(others))) for _ in range(pick((0, 1, 2)))]
    items = keys[: pick((0, 1, 2)) if aggregates else 2] + aggregates
    text = f"{body} RETURN {pick(('', '', 'DISTINCT '))}{_named(items)}"
    order = ", ".join(f"c{number} {pick(('ASC', 'DESC'))}" for number in range(len(items)))
    is_exact = not any("stDev" in item for item in items)
    tail = pick(("", f" ORDER BY {order} LIMIT 3", f" ORDER BY {order} SKIP 2 LIMIT 2"))
    return text + tail * is_exact


def _answer(engine, root, text, limits):
    transaction = Transaction(
        engine, root, None, now=_NOW, random=Random(0), read_only=True, limits=limits
    )
    result = transaction.run(engine.prepare(text))
    rows = [repr([round(v, 9) if type(v) is float else v for v in row]) for row in result.rows()]
    return rows if " LIMIT " in text else sorted(rows), result.plan


def check_seed(seed):
    random, kinds = Random(seed), Counter()
    numbered = f"MATCH (n) WHERE n.i >= {random.choice((0, 0, 2))} SET n.u = n.i"
    root = _changed(_changed(Root.empty(), (_random_graph(random), numbered)), UNIQUE)
    roots = {False: root, True: _changed(root, _INDEXES)}
    for text in [_statement(random) for _ in range(10)]:
        way, engine = _way(random), Engine()
        root, limits = roots["indexes" in way], QueryLimits(chunk_rows=way.get("chunk_rows", 2048))
        if random.random() < 0.3:
            restrictions = _restrictions(_random_grants(random))
            limits = QueryLimits(chunk_rows=way.get("chunk_rows", 2048), restrictions=restrictions)
        with applied(way):
            whole, _ = _answer(engine, root, text, limits)
            asked = f"{PARALLEL}PROFILE {text}"
            workers = ShuffledWorkers(root, seed=seed)
            found, plan = _answer(engine, root, asked, workers.within(limits))
        if found != whole:
            raise Difference(f"seed {seed}, {way}:\n  {text}\n  {whole}\n  {found}")
        kinds[plan["args"]["runtime"]] += bool(whole)
        kinds.update(workers.done)
    return kinds


@pytest.mark.slow
def test_parts_give_the_answer_of_one_piece():
    kinds = sum(map(check_seed, range(30)), Counter())
    assert kinds["PARALLEL"] > 80 and min(kinds["here"], kinds["sent"], kinds["lost"]) > 100, kinds
    assert not kinds["failed"], kinds


def check_order(seed):
    """Compare the very rows of reads that are divided unasked. Returns how many those were."""
    random, count = Random(seed), 0
    root = _changed(Root.empty(), (_random_graph(random), "MATCH (n) SET n.u = n.i"))
    roots = {False: (root := _changed(root, UNIQUE)), True: _changed(root, _INDEXES)}
    for text in [_statement(random) for _ in range(10)]:
        text = text.replace("size(collect(", "(collect(")
        text = re.sub(r"(ORDER BY c0 \w+), c1 \w+", r"\1", text) if random.random() < 0.5 else text
        way, engine = _way(random), Engine()
        root, limits = roots["indexes" in way], QueryLimits(chunk_rows=way.get("chunk_rows", 2048))
        workers, answers = ShuffledWorkers(root, seed=seed), []
        workers.step = 10
        with applied(way):
            for _ in range(2):
                own = {"now": _NOW, "random": Random(0), "limits": workers.within(limits)}
                work = Transaction(engine, root, None, read_only=True, **own)
                work.code_generation = NEVER
                answers.append(repr(work.run(engine.prepare(text)).rows()))
        if answers[0] != answers[1]:
            raise Difference(f"seed {seed}, {way}:\n  {text}\n  " + "\n  ".join(answers))
        count += bool(workers.done)
    return count


@pytest.mark.slow
def test_a_read_that_is_divided_unasked_keeps_the_order_of_its_rows(monkeypatch):
    monkeypatch.setattr(choice._SpeedupTrial, "judge", lambda *_: None)
    assert sum(map(check_order, range(30))) > 60
    monkeypatch.setattr(choice, "is_repeatable", lambda _: True)
    with pytest.raises(Difference):
        sum(map(check_order, range(30)))


@pytest.mark.parametrize("fault", ["counts are counted", "groups are taken to be complete"])
def test_a_wrong_merge_is_noticed(fault, monkeypatch):
    if fault == "counts are counted":
        counting = aggregates.definition_of("count")._replace(merge="count")
        monkeypatch.setitem(aggregates._DEFINITIONS, "count", counting)
    else:
        monkeypatch.setattr(parallel_plan, "_identities", lambda *_: {"any": None})
    with pytest.raises(Difference):
        for seed in range(30):
            check_seed(seed)
