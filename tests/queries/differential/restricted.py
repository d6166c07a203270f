"""A restricted user's answers must equal an administrator's on a copy without the hidden data.

``python -m tests.queries.differential.restricted --seeds 500``. Each seed has a random graph,
random grants and denials, and random transactions. What is hidden and what may be written is worked
out here from the words of the grants, without the engine's rules.

Rows are compared with counters, errors and plans; those of a single statement in their order.
A write must be refused exactly if the administrator's write set has a step that the user may not
make. If it is allowed, it must leave the whole graph, hidden data included, as that write set does.
"""

import argparse
import re
import sys
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Any, NamedTuple

from msgspec import structs
from neo4j.spatial import CartesianPoint

from rayft.graph.authorization.privileges import Restrictions, privileges
from rayft.graph.authorization.property_conditions import PropertyCondition, operand_of
from rayft.graph.authorization.restricted.view import restricted, stored_root
from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.errors import ConstraintError, GraphError
from rayft.graph.storage import write_set as w
from rayft.graph.storage.digest import digest
from rayft.graph.storage.schema import SEARCHED
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.values import Node, Path, Relationship
from tests.queries.differential.compare import _INDEXES, _NOW, Difference
from tests.queries.differential.ordered import SORTED, ordered_read
from tests.queries.differential.queries import Maker
from tests.queries.differential.restricted_statements import (
    PROCEDURES,
    SEARCH_INDEXES,
    call_of,
    formed,
)
from tests.queries.differential.shapes import shaped

__all__ = ["check_seed", "run_seeds"]

_FORBIDDEN = "Neo.ClientError.Security.Forbidden"
_WORDS = ("red", "green", "blue", "grey")
# Measured, and so different in each run.
_TIMES = ("time", "Time", "Memory", "GlobalMemory", "string-representation")
_ROUNDS = 4  # each of seven transactions
# These report an error in a row of their result.
_CATCHING = ("periodic.", "refactor.clone")
# Key, operator, operand and negation, with those of the graph's values for which that is true.
_CONDITIONS = {
    ("k", "=", 2, False): [2],
    ("k", "=", 2.0, True): [0, 1],
    ("k", "IS NULL", None, False): [None],
    ("i", "<", 3, True): range(3, 100),
    ("s", "IN", ("a", "ab", ""), False): ["a", "ab", ""],
    ("s", ">", 1, True): [],
    ("w", ">=", 1, False): [1, 2, 3],
    ("w", "IN", (1, 2, 3), True): [0],
}


class Grant(NamedTuple):
    """The arguments of ``privileges``, for a single action."""

    action: str
    labels: Sequence[str] | None = None
    types: Sequence[str] | None = None
    keys: Sequence[str] | None = None
    denied: bool = False
    condition: tuple | None = None  # a key of ``_CONDITIONS``

    def covers(self, of_nodes: bool, names: Sequence[str], key: str | None, values: Any) -> bool:
        if self.condition and values.get(self.condition[0]) not in _CONDITIONS[self.condition]:
            return False
        named = self.labels if of_nodes else self.types
        if named is not None and not set(named) & set(names):
            return False
        return key is None or self.keys is None or key in self.keys


def _random_grants(random: Random) -> list[Grant]:
    def some(names: str) -> list[str]:
        return random.sample(names, random.randint(1, len(names) - 1))

    grants = []
    writes = ("CREATE", "DELETE", "SET PROPERTY", "SET LABEL", "REMOVE LABEL")
    limits_writes = random.random() < 0.5
    for action in ("TRAVERSE", "READ", *writes):
        keyed = action in ("READ", "SET PROPERTY")
        if random.random() < 0.7 or (action in writes and not limits_writes):
            grants.append(Grant(action))
        else:
            grants.append(Grant(action, some("ABC"), random.choice((None, some("RS")))))
            grants += [Grant(action, keys=some("ikstvw"))] * keyed
        while random.random() < 0.4 and (action not in writes or limits_writes):
            labels = random.choice(([], [random.choice("ABC")], *[None] * keyed))
            types = random.choice(([], [], [random.choice("RS")]))
            keys = random.choice((None, *[random.sample("ikstvwp", 2)] * 4)) if keyed else None
            grants.append(Grant(action, labels, types, keys, True))
    if random.random() < 0.4:  # so that an index on another label has hidden values
        grants.append(Grant("READ", [random.choice("BC")], [], random.sample("iksp", 3), True))
    return grants


def _with_conditions(grants: list[Grant], random: Random) -> list[Grant]:
    """Make some privileges to read depend on a value, and add others that do."""

    def condition() -> tuple:
        return random.choice(list(_CONDITIONS))

    reads = ("TRAVERSE", "READ")
    grants = [
        each._replace(condition=condition())
        if each.action in reads and random.random() < 0.4
        else each
        for each in grants
    ]
    for _ in range(random.randint(1, 4)):
        labels, types = random.choice((None, ["A"], ["B", "C"])), random.choice((None, ["R"]))
        added = Grant("", labels, types, None, random.random() < 0.3, condition())
        grants += [
            added._replace(action=each) for each in random.choice((reads, reads[:1], reads[1:]))
        ]
    return grants


def _restrictions(grants: list[Grant]) -> Restrictions:
    plain, conditional = set(), set()
    for action, labels, types, keys, denied, condition in grants:
        given = privileges(action, labels=labels, types=types, keys=keys, denied=denied)
        if condition is None:
            plain |= given
        else:
            key, operator, value, negated = condition
            test = PropertyCondition(key, operator, operand_of(value), negated)
            conditional |= {(each, test) for each in given}
    return Restrictions(frozenset(plain), conditional=frozenset(conditional))


def _may(
    grants: list[Grant],
    action: str,
    of_nodes: bool,
    names: Sequence[str],
    key: str | None = None,
    values: Any = None,
) -> bool:
    found = [
        g.denied for g in grants if g.action == action and g.covers(of_nodes, names, key, values)
    ]
    return bool(found) and not any(found)


# --------------------------------------------------------------------- the graph and its copy


def _random_graph(random: Random) -> Root:
    def text() -> str | None:
        return " ".join(random.choices(_WORDS, k=random.randint(0, 4))) or None

    step, count = w.WriteSet(), random.randint(4, 14)
    for node in range(count):
        properties = {
            "i": node,
            "k": random.choice((None, 0, 1, 2, 2)),
            "s": random.choice((None, "", "a", "b", "ab", "ba")),
            "t": text(),
            "v": random.choice((None, [random.random(), random.random()])),
            "p": random.choice((None, CartesianPoint((random.randint(0, 4), 1)))),
        }
        step.create_node(node, tuple(label for label in "ABC" if random.random() < 0.4), properties)
    for number in range(random.randint(count // 2, count + 4)):
        ends = random.randrange(count), random.randrange(count)
        properties = {"w": random.randint(0, 3), "t": text()}
        step.create_relationship(number, random.choice("RS"), *ends, properties)
    root = Root.empty()
    root.apply(step)
    return root


def _everything(root: Root) -> tuple[list[Node], list[Relationship]]:
    def scanned(scan, read):
        start = 0
        while start is not None:
            ids, start = scan(None, start, 1 << 30)
            yield from read(ids)

    nodes = [*scanned(root.scan_nodes, root.nodes)]
    return nodes, [*scanned(root.scan_relationships, root.relationships)]


def _without_hidden(root: Root, grants: list[Grant]) -> Root:
    nodes, relationships = _everything(root)
    hidden = {
        node.id
        for node in nodes
        if not _may(grants, "TRAVERSE", True, node.labels, None, node.properties)
    }
    step = w.WriteSet()
    for entity in (*relationships, *nodes):
        of_nodes = isinstance(entity, Node)
        names = entity.labels if of_nodes else (entity.type,)
        if of_nodes and entity.id in hidden:
            step.delete_node(entity.id)
        elif not of_nodes and (
            hidden & {entity.start, entity.end}
            or not _may(grants, "TRAVERSE", False, names, None, entity.properties)
        ):
            step.delete_relationship(entity.id)
        else:
            keys = [
                k
                for k in entity.properties
                if not _may(grants, "READ", of_nodes, names, k, entity.properties)
            ]
            step.set_values(of_nodes, entity.id, dict.fromkeys(keys))
    copy = root.fork()
    copy.apply(step)
    return copy


def _with_schema(engine: Engine, root: Root, statements: Sequence[str]) -> Root:
    transaction = Transaction(engine, root.fork(), IdAllocator(0, 0), now=_NOW, random=Random(0))
    for text in statements:
        transaction.run(engine.prepare(text))
    return transaction.root


def _with_only(root: Root, names: set[str]) -> Root:
    """A fork without the indexes and constraints that are not among ``names``."""
    step, fork = w.WriteSet(), root.fork()
    for rule in root.constraints():
        if rule.name not in names:
            step.drop_constraint(rule.name)
    for index in root.indexes():
        if index.name not in names and index.constraint is None:
            step.drop_index(index.name)
    fork.apply(step)
    return fork


# --------------------------------------------------------------------- running and judging


@dataclass
class _Outcome:
    answers: list[Any] = field(default_factory=list)  # of each statement that succeeded
    error: GraphError | None = None
    writes: bool = False  # whether it has a statement that may
    catches_errors: bool = False
    write_set: w.WriteSet = field(default_factory=w.WriteSet)
    root: Root = field(default_factory=Root.empty)


def _run(engine: Engine, root: Root, texts: list[str], limits: QueryLimits) -> _Outcome:
    """Run statements as one transaction, which is explicit if there are several."""
    ids, explicit = IdAllocator(100, 100), len(texts) > 1
    options = {"limits": limits, "explicit": explicit, "shared": True}
    transaction = Transaction(engine, root.fork(), ids, now=_NOW, random=Random(3), **options)
    outcome = _Outcome(catches_errors=any(name in texts[0] for name in _CATCHING))
    try:
        for number, text in enumerate(texts, 1):
            ids.skip_to(100_000 * number, 100_000 * number)
            prepared = engine.prepare(text)
            outcome.writes |= prepared.kind == "write"
            result = transaction.run(prepared, {"x": 2})
            rows = _plain(result.rows())
            if explicit and not text.startswith(SORTED):
                rows.sort(key=repr)  # only the administrator's plans ignore pending changes
            elif text.startswith(("CALL db.schema.nodeType", "CALL db.schema.relType")):
                rows.sort(key=repr)  # an administrator's keys come chunk by chunk
            outcome.answers.append([rows, result.counters, _plain(result.plan)])
        _with_pending(transaction, texts).check(transaction.write_set)
    except Difference:
        raise
    except GraphError as error:
        outcome.error = error
    except Exception as error:  # of a procedure with odd arguments
        outcome.error = GraphError(repr(error))
    outcome.write_set, outcome.root = transaction.write_set, stored_root(transaction.root)
    return outcome


def _with_pending(transaction: Transaction, texts: list[str]) -> Root:
    try:
        return transaction.root
    except GraphError as error:
        # A server commits pending changes without the view, and so would miss this error.
        raise Difference(f"a pending change of {texts} is refused: {error!r}", texts) from None


def _plain(value: Any) -> Any:
    if isinstance(value, Node):
        return ["node", value.id, value.labels, _plain(value.properties)]
    if isinstance(value, Relationship):
        return [value.id, value.type, value.start, value.end, _plain(value.properties)]
    if isinstance(value, Path):
        return _plain([value.nodes, value.relationships])
    if isinstance(value, (list, tuple)):
        return [_plain(item) for item in value]
    if isinstance(value, dict):
        return {key: _plain(item) for key, item in value.items() if key not in _TIMES}
    return f"{value:.6g}" if isinstance(value, float) else value


def _needs(root: Root, write_set: w.WriteSet) -> Iterator[tuple[Any, ...]]:
    """Yield the privileges that a write set takes, as the last arguments of ``_may``."""
    nodes, relationships = _everything(root)
    first: dict[tuple[bool, int], Sequence[str]] = {(True, n.id): n.labels for n in nodes}
    first |= {(False, r.id): (r.type,) for r in relationships}
    for op in write_set.operations:
        of_nodes = "Relationship" not in type(op).__name__
        for row, entity in enumerate(op.ids.tolist()):
            if isinstance(op, (w.CreateNodes, w.CreateRelationships)):
                names = first[of_nodes, entity] = op.labels if of_nodes else (op.type,)
                yield "CREATE", of_nodes, names
                yield from [("NEW LABEL", True, (label,)) for label in names if of_nodes]
                held = [key for key, column in op.properties.items() if not column.null_mask()[row]]
                yield from [("SET PROPERTY", of_nodes, names, key) for key in held]
            elif isinstance(op, (w.AddLabel, w.RemoveLabel)):
                adds = isinstance(op, w.AddLabel)
                if (op.label in first[True, entity]) != adds:
                    yield "SET LABEL" if adds else "REMOVE LABEL", True, (op.label,)
            elif isinstance(op, (w.DeleteNodes, w.DeleteRelationships)):
                yield "DELETE", of_nodes, first[of_nodes, entity]
            else:
                yield "SET PROPERTY", of_nodes, first[of_nodes, entity], op.key


def _is_allowed(grants: list[Grant], root: Root, write_set: w.WriteSet) -> bool:
    def may(action: str, *rest: Any) -> bool:
        if action != "NEW LABEL":
            return _may(grants, action, *rest)
        unless_denied = [*grants, Grant("SET LABEL")]
        granted = _may(grants, "CREATE", *rest) or _may(grants, "SET LABEL", *rest)
        return granted and _may(unless_denied, "SET LABEL", *rest)

    return all(may(*need) for need in _needs(root, write_set))


def _applied(root: Root, write_set: w.WriteSet) -> Root | None:
    """The whole graph after a write set, step by step; None if hidden data stands in its way."""
    after = root.fork()
    try:
        for step in write_set.steps:
            after.apply(w.WriteSet([step]), partial=True)
        after.check(write_set)
    except ConstraintError:
        return None
    return after


def _only_new_ids_differ(wanted: _Outcome, got: _Outcome, after: Root) -> bool:
    """Whether two methods have written the same, and have only numbered it in another order.

    Generated code creates entities row by row, and operators clause by clause. The two users may
    get different methods, because only the administrator's plans ignore pending changes.
    """

    def anonymous(rows: list[Any]) -> list[str]:
        return sorted(re.sub(r"\b[1-9]00\d{3}\b", "new", repr(row)) for row in rows)

    def shown(outcome: _Outcome, root: Root) -> list[Any]:
        answers = [(anonymous(rows), rest) for rows, *rest in outcome.answers]
        return [*answers, *map(anonymous, _plain(_everything(root)))]

    one, other = (list(map(type, outcome.write_set.steps)) for outcome in (wanted, got))
    return len(got.answers) > 1 and one != other and shown(wanted, after) == shown(got, got.root)


def _judge(grants: list[Grant], root: Root, wanted: _Outcome, got: _Outcome) -> str:
    """Say what kind of case two outcomes are. Raises ``Difference`` if they disagree."""
    code = got.error and got.error.code
    if wanted.error is not None:
        same = got.answers == wanted.answers and str(got.error) == str(wanted.error)
        # What the administrator would have written is unknown, so a refusal may be right, too.
        if same or (wanted.writes and code in (_FORBIDDEN, ConstraintError.code)):
            return "failed"
    elif (allowed := _is_allowed(grants, root, wanted.write_set)) and (
        after := _applied(root, wanted.write_set)
    ):
        if got.error is None and got.answers == wanted.answers:
            if wanted.write_set.empty and got.write_set.empty:
                return "read" if any(answer[0] for answer in got.answers) else "empty"
            if _plain(_everything(got.root)) == _plain(_everything(after)):
                return "written"
        if got.error is None and _only_new_ids_differ(wanted, got, after):
            return "written by another method"
    elif code == _FORBIDDEN and not allowed:
        return "refused"
    elif code == ConstraintError.code and not _applied(root, wanted.write_set):
        return "blocked by hidden data"
    elif wanted.catches_errors and got.error is None and _is_allowed(grants, root, got.write_set):
        return "refused in a row"
    raise Difference(
        f"  on the copy: {wanted.error!r} {wanted.answers!r:.2000}\n"
        f"  restricted:  {got.error!r} {got.answers!r:.2000}"
    )


def _random_transactions(random: Random, procedures: Sequence[str]) -> Iterator[list[str]]:
    """Yield those that write last: an administrator's scores count texts that were rolled back."""

    def read() -> str:
        makers = (Maker(random).read, lambda: shaped(random), lambda: ordered_read(random))
        return random.choice(makers)()

    def write() -> str:
        return Maker(random).write() if random.random() < 0.3 else formed(random, "<write>")

    for _ in range(0 if procedures else _ROUNDS):
        yield from ([read()], [formed(random, "<read>")], [formed(random, "<read>")])
        yield [formed(random, "<lookup>")]
    names = procedures or random.sample(list(PROCEDURES), _ROUNDS)
    for name in sorted(names, key=lambda name: PROCEDURES[name].writes):
        yield [call_of(random, PROCEDURES[name])]
    yield [formed(random, "<project>"), formed(random, "<projected>")]
    for _ in range(0 if procedures else _ROUNDS):
        yield [write()]
        yield [write(), write(), read(), "MATCH (a) OPTIONAL MATCH (a)-[r]->() RETURN a, r"]
    for _ in range(0 if procedures else _ROUNDS // 2):
        yield [formed(random, text) for text in (*["<small write>"] * 3, "<small read>")]


def check_seed(
    seed: int,
    procedures: Sequence[str] = (),
    given_texts: Sequence[list[str]] = (),
    *,
    conditions: bool = True,
) -> Counter[str]:
    """Compare random or given transactions, or calls of ``procedures``; count the kinds of cases.

    With ``conditions``, every third seed also has privileges that depend on a property's value.

    Raises:
        Difference: the restricted user gets something else than the administrator.
    """
    random = Random(seed)
    bare, grants = _random_graph(random), _random_grants(random)
    if conditions and seed % 3 == 2:
        grants = _with_conditions(grants, random)
    restrictions = _restrictions(grants)
    engine, other = Engine(), Engine()
    engine.code_generation = other.code_generation = random.choice((ALWAYS, NEVER))
    schema = [*SEARCH_INDEXES, *(_INDEXES if random.random() < 0.6 else ())]
    schema += ["CREATE POINT INDEX FOR (n:A) ON (n.p)"]
    root = _with_schema(other, bare, schema)
    copy = _with_schema(other, _without_hidden(bare, grants), schema)
    # The copy lacks the indexes of which the user is not told, but a search finds its own by name.
    view = restricted(root, restrictions, writes=False)
    listed = {rule.name for rule in (*view.indexes(), *view.constraints())}
    searched = {index.name for index in root.indexes() if index.kind in SEARCHED}
    copies = _with_only(copy, listed), _with_only(copy, listed | searched)
    before, limits = digest(root), QueryLimits(chunk_rows=random.choice((3, 2_048)))
    kinds: Counter[str] = Counter()
    for texts in given_texts or _random_transactions(random, procedures):
        searches = any(name in texts[0] for name in searched)
        wanted = _run(other, copies[searches], texts, limits)
        if wanted.writes:
            # A first run may use up ids in a batch that it gives up, and the user's is a second.
            wanted = _run(other, copies[searches], texts, limits)
        _run(engine, root, texts, limits)  # what this leaves in caches must not reach the user
        got = _run(engine, root, texts, structs.replace(limits, restrictions=restrictions))
        try:
            kinds[_judge(grants, root, wanted, got)] += 1
        except Difference as difference:
            shown = [grant for grant in grants if grant != Grant(grant.action)]
            raise Difference(f"seed {seed}: {shown}\n  {texts}\n{difference}", texts) from None
    assert digest(root) == before, "a transaction has changed the root that it was forked from"
    return kinds


def run_seeds(module: str, check: Callable[[int], Counter[str]]) -> int:
    """Check the seeds that the command line names, and return the exit status."""
    parser = argparse.ArgumentParser(prog=f"python -m tests.queries.differential.{module}")
    parser.add_argument("--seeds", type=int, default=500, help="how many (default 500)")
    parser.add_argument("--first", type=int, default=0, help="the first one (default 0)")
    given = parser.parse_args()
    kinds: Counter[str] = Counter()
    failed = 0
    for seed in range(given.first, given.first + given.seeds):
        try:
            kinds += check(seed)
        except Difference as difference:
            failed += 1
            print(difference, flush=True)
    print(f"Cases: {dict(kinds)}\n{given.seeds - failed} passed, {failed} failed")
    return 1 if failed else 0


def _check_with_procedures(seed: int) -> Counter[str]:
    return check_seed(seed, list(PROCEDURES) if seed % 10 == 0 else ())


if __name__ == "__main__":
    sys.exit(run_seeds("restricted", _check_with_procedures))
