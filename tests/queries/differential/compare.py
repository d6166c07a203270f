"""Runs a script in the plain way and under randomized settings. Both must give the same answers.

The plain way has ``optimizer=off``, no indexes, and the thresholds of production. After a
write the two graphs must be alike, and its write set must give what its execution gave, to the bit.
"""

import traceback
from collections import Counter, defaultdict
from collections.abc import Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import count
from random import Random
from typing import Any
from unittest.mock import patch

from neo4j.time import DateTime

from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.cypher.planner.access_paths import access
from rayft.graph.cypher.planner.matching import patterns
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.errors import GraphError
from rayft.graph.library.procedures.user_functions import describe_function, user_function
from rayft.graph.storage.digest import digest
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set_codec import decode, encode
from rayft.graph.values import Node, Path, Relationship
from tests.queries.differential.divided import PARALLEL, ShuffledWorkers
from tests.queries.differential.ordered import SORTED
from tests.queries.randomized.settings import applied
from tests.unit.graph.engine_support import all_ids

_NOW = DateTime(2024, 5, 17, 12, 30, 0, 0)
_INDEXES = (
    "CREATE INDEX FOR (n:A) ON (n.i)",
    "CREATE INDEX FOR (n:A) ON (n.k)",
    "CREATE INDEX FOR (n:B) ON (n.i, n.k)",
    "CREATE INDEX FOR (n:C) ON (n.k)",
    "CREATE INDEX FOR (n:C) ON (n.k, n.s)",
    "CREATE CONSTRAINT FOR (n:C) REQUIRE n.i IS UNIQUE",
    "CREATE INDEX FOR (n:C) ON (n.k, n.s, n.i)",
    "CREATE TEXT INDEX FOR (n:A) ON (n.s)",
    "CREATE INDEX FOR (n:B) ON (n.s)",
    "CREATE INDEX FOR ()-[r:R]-() ON (r.w)",
    "CREATE INDEX FOR ()-[r:S]-() ON (r.w)",
)
_VALUE_INDEXES = tuple(f"CREATE INDEX FOR (n:A) ON (n.{key})" for key in "nftdlm")
_FUNCTIONS = {
    "test.relationships": user_function(
        describe_function("test.relationships", (), 0, ""),
        0,
        0,
        lambda context, _: context.root.relationship_count,
    )
}
_FAILS = "an error"
_CONTENTS = "MATCH (a) OPTIONAL MATCH (a)-[r]->(b) RETURN a, r, b"
# A statement is left out if it checks its limits more often than this: plain, or randomized.
_PLAIN_CHECKS_MAX, _CHECKS_MAX = 200, 1_000


class Difference(AssertionError):
    """Two ways disagree. ``case`` tells the workload how to repeat only that comparison."""

    def __init__(self, text: str, case: Any = None) -> None:
        super().__init__(text)
        self.case = case


@dataclass(frozen=True)
class Statement:
    text: str
    parameters: dict[str, Any] = field(default_factory=dict)
    # What the plain way runs instead: texts with their parameters.
    equivalent: Sequence[tuple[str, dict[str, Any]]] = ()
    restrictions: Restrictions | None = None
    is_kept: bool = False  # its writes stay for the later statements
    is_ranked: bool = False  # the order of its first column is defined
    is_rounded: bool = False  # the last digits of its floats are not defined
    has_ties: bool = False  # it may return either of two equal numbers, such as 1 and 1.0
    may_fail: bool = False
    may_spare: bool = False  # a LIMIT or a condition may spare the row that fails


# The planner's choices that ``optimizer=off`` leaves in place, each with what stands in for it.
_LITERAL = (
    (patterns, "with_acyclic_modes", lambda *match: match),
    (patterns, "named_types", lambda *_: None),
    (patterns, "through_pattern", lambda *_: None),
    (access, "with_disjunctions", lambda wanted, best, *_: best),
    (patterns.PatternSolver, "_lookup_first", lambda self: None),
    (patterns.PatternSolver, "_apart", lambda self, start: set()),
)


class _TooLargeError(Exception):
    pass


class _Database:
    def __init__(self, *, is_plain=False, is_parallel=False):
        self.engine, self.root = Engine(functions=_FUNCTIONS), Root.empty()
        self.is_plain, self.is_parallel, self.ids = is_plain, is_parallel, IdAllocator(0, 0)

    def run(self, text, parameters, restrictions=None, *, is_needed=True):
        checks = count(_PLAIN_CHECKS_MAX if self.is_plain else _CHECKS_MAX, -1)
        limits = QueryLimits(
            cancelled=lambda: not is_needed and next(checks) < 0, restrictions=restrictions
        )
        prepared = self.engine.prepare("CYPHER optimizer=off " * self.is_plain + text)
        reads = prepared.kind == "read"
        if reads and self.is_parallel:
            prepared = self.engine.prepare(PARALLEL + text)
            limits = ShuffledWorkers(self.root).within(limits)
        options = {"now": _NOW, "random": Random(3), "limits": limits, "read_only": reads}
        transaction = Transaction(self.engine, self.root, self.ids, shared=True, **options)
        try:
            rows = transaction.run(prepared, parameters).rows()
        except GraphError:
            if limits.cancelled():
                raise _TooLargeError from None
            raise
        if not (reads or self.is_plain):
            replayed = self.root.fork()
            replayed.apply(decode(encode(transaction.write_set)))
            assert digest(replayed) == digest(transaction.root), "the write set gives another graph"
        self.root = transaction.root
        return rows, reads

    def answer(self, statement, steps=()):
        """The rows, and the graph if it has changed; or an error; or None if it takes too long."""
        before = self.root
        try:
            for text, parameters in steps or [(statement.text, statement.parameters)]:
                rows, reads = self.run(
                    text, parameters, statement.restrictions, is_needed=statement.is_kept
                )
            found = [repr(_plain(row, statement)) for row in rows]
            found = found if statement.text.startswith(SORTED) else sorted(found)
            found += [repr(row[0]) for row in rows if statement.is_ranked]
            if not (statement.is_kept or reads):
                rows, _ = self.run(_CONTENTS, {})
                found += sorted(repr(_plain(row, Statement(""))) for row in rows)
            return found
        except _TooLargeError:
            return None
        except GraphError as error:
            if not statement.may_fail or "Syntax" in error.code:
                raise
            return [_FAILS]
        finally:
            self.root = self.root if statement.is_kept else before


@contextmanager
def _naming(statement, case):
    try:
        yield
    except Exception as error:
        cause = error if isinstance(error, Difference) else traceback.format_exc(-5)
        raise Difference(
            f"{statement.text}\n  {statement.parameters!r:.300}\n{cause}", case
        ) from None


@lru_cache(maxsize=1)
def _expected(script, seed):
    answers = []
    with applied({"chunk_rows": 64}), ExitStack() as stack:
        for owner, name, plain in _LITERAL:
            stack.enter_context(patch.object(owner, name, plain))
        database = _Database(is_plain=True)
        for case, statement in enumerate(script(Random(seed))):
            with _naming(statement, case):
                answers.append((statement, database.answer(statement, statement.equivalent)))
    return answers


def compare(script, seed, settings, only=None):
    """Compare the answers to ``script(rng)``, and count their kinds. Raises ``Difference``."""
    answers, kinds = _expected(script, seed), Counter()
    with applied(settings):
        database = _Database(is_parallel="parallel" in settings)
        for case, (statement, expected) in enumerate(answers[: only and only + 1]):
            if "indexes" in settings and case == seed % 5:
                for text in _INDEXES + _VALUE_INDEXES:
                    database.run(text, {})
            needs_ids = "aged" in settings and "id(" in statement.text.lower()
            if needs_ids or (only not in (None, case) and not statement.is_kept):
                continue
            with _naming(statement, case):
                if expected is None or (found := database.answer(statement)) is None:
                    kinds["too large"] += 1
                elif found != expected and not (statement.may_spare and expected == [_FAILS]):
                    ours, theirs = Counter(found), Counter(expected)
                    if ours != theirs:
                        found, expected = [*ours - theirs], [*theirs - ours]
                    raise Difference(f"  plain: {expected!r:.500}\n  randomized: {found!r:.500}")
                elif not statement.is_kept:
                    kinds["with rows" if found else "empty"] += 1
        assert digest(read_snapshot(write_snapshot(database.root))) == digest(database.root)
        _check_scans(database.root)
    return kinds


def _check_scans(root):
    """A seed draws one size of pages, but a scan must give the same ids with every size."""
    nodes = root.nodes(all_ids(root.scan_nodes))
    relationships = root.relationships(all_ids(root.scan_relationships))
    assert (len(nodes), len(relationships)) == (root.node_count, root.relationship_count)
    members = defaultdict(list)
    for node in nodes:
        for label in (None, *node.labels):
            members[root.scan_nodes, label].append(node.id)
    for relationship in relationships:
        for name in (None, relationship.type):
            members[root.scan_relationships, name].append(relationship.id)
    for (scan, name), ids in members.items():
        for limit in range(1, len(ids) + 1):
            assert all_ids(scan, name, limit).tolist() == ids, f"{name} in pages of {limit}"


def _plain(value, statement):
    """Equal for values that a client would find equal, apart from ids."""
    if isinstance(value, Node):
        value = [sorted(value.labels), value.properties]
    elif isinstance(value, Relationship):
        value = [value.type, value.properties]
    elif isinstance(value, Path):
        value = [value.nodes, value.relationships]
    elif isinstance(value, dict):
        value = sorted(value.items())
    if type(value) in (list, tuple):
        return [_plain(item, statement) for item in value]
    if statement.has_ties and type(value) in (int, float):
        value = value + 0.0 if value == float(value) or statement.is_rounded else value
    if statement.is_rounded and type(value) is float:
        return float(f"{round(value, 12):.10g}") + 0.0
    return value
