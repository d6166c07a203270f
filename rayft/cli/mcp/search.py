"""The agent's search for plain words in all texts of a graph.

Full-text indexes answer for the properties that they cover. The other texts are scanned, one label
or relationship type at a time, and the smallest first. So a large label costs no hit of a small
one, and the answer can name what the timeout has left out. The scores of indexes and of scans are
not comparable, so the two rankings are fused by reciprocal rank.
"""

import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from rayft.bolt import status as codes
from rayft.client.errors import QueryError
from rayft.graph.cypher.syntax.literals import cypher_name
from rayft.handle.database import Database

_NAMED_CHARS_MAX = 160  # the length of the list of what was not searched
_LIMITS: Final = (
    codes.TRANSACTION_TIMED_OUT,
    codes.TRANSACTION_TIMED_OUT_BY_CLIENT,
    codes.MEMORY_POOL_OUT_OF_MEMORY,
)
_INDEXES: Final = (
    "SHOW FULLTEXT INDEXES YIELD name, entityType, labelsOrTypes, properties, state "
    "WHERE state = 'ONLINE' RETURN name, entityType, labelsOrTypes, properties"
)
_COUNTS: Final = "CALL db.stats.retrieve('GRAPH COUNTS') YIELD data"
_LOOKUPS: Final = {
    "NODE": "CALL db.index.fulltext.queryNodes($index, $words, {limit: $limit}) "
    "YIELD node, score RETURN node AS hit, score",
    "RELATIONSHIP": "CALL db.index.fulltext.queryRelationships($index, $words, {limit: $limit}) "
    "YIELD relationship, score RETURN relationship AS hit, score",
}
# Each word that occurs counts 1, a little more if it stands alone, and most if it is a whole value.
_SCAN: Final = """
WITH hit, reduce(texts = [], key IN [key IN keys(hit) WHERE NOT key IN $indexed] | CASE
  WHEN hit[key] IS :: STRING NOT NULL THEN texts + toLower(hit[key])
  WHEN hit[key] IS :: LIST<STRING NOT NULL> NOT NULL THEN texts + [one IN hit[key] | toLower(one)]
  ELSE texts END) AS texts
WITH hit, texts, [word IN $words WHERE any(text IN texts WHERE text CONTAINS word)] AS found
WHERE found <> []
RETURN hit, reduce(score = 0.0, word IN found | score + CASE
  WHEN word IN texts THEN 1.75
  WHEN any(text IN texts WHERE ' ' + text + ' ' CONTAINS ' ' + word + ' ') THEN 1.5
  ELSE 1.0 END) AS score
ORDER BY score DESC LIMIT $limit
"""


class _Scan(NamedTuple):
    size: int  # how many nodes or relationships it reads
    pattern: str  # binds ``hit``
    name: str
    indexed: list[str]  # the keys that it leaves to an index


class Search:
    """One search for at most ``limit`` hits, which takes at most ``timeout`` seconds."""

    def __init__(self, db: Database, words: Sequence[str], limit: int, timeout: float) -> None:
        self._db = db
        self._words = words
        self._limit = limit
        self._deadline = time.monotonic() + timeout
        self._entities: dict[tuple[bool, str], dict[str, Any]] = {}
        self._left_out: list[str] = []

    def hits(self) -> list[dict[str, Any]]:
        """Search, and return rows with a ``hit`` and a ``score``. Raises ``RayftError``."""
        indexed: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
        by_index: Counter[tuple[bool, str]] = Counter()
        terms = " ".join(map(_term, self._words))
        for name, entity, owners, keys in self._read(_INDEXES, is_optional=True) or ():
            # If an index fails or is slow, its properties are scanned in the time that remains.
            if self._collect(by_index, _LOOKUPS[entity], is_optional=True, index=name, words=terms):
                for owner in owners:
                    indexed[entity, owner] += keys
        by_scan: Counter[tuple[bool, str]] = Counter()
        words = list(dict.fromkeys(word.lower() for word in self._words))
        for scan in sorted(self._scans(indexed)):
            query = f"MATCH {scan.pattern}{_SCAN}"
            if not self._collect(by_scan, query, words=words, indexed=scan.indexed):
                self._left_out.append(scan.name)
        fused: defaultdict[tuple[bool, str], float] = defaultdict(float)
        for ranking in (by_scan, by_index):
            for rank, (key, _) in enumerate(ranking.most_common(self._limit), start=1):
                fused[key] += 1 / rank
        best = sorted(fused, key=fused.__getitem__, reverse=True)[: self._limit]
        return [{"hit": self._entities[key], "score": round(fused[key], 3)} for key in best]

    def note(self) -> str:
        """Say what ``hits`` has not searched; empty if it has searched everything."""
        if not self._left_out:
            return ""
        names = ", ".join(self._left_out)
        if len(names) > _NAMED_CHARS_MAX:
            names = f"{names[:_NAMED_CHARS_MAX]}... ({len(self._left_out)} in all)"
        return f"Not searched, for lack of time or memory: the unindexed texts of {names}."

    def _scans(self, indexed: defaultdict[tuple[str, str], list[str]]) -> Iterator[_Scan]:
        counts = self._read(_COUNTS, is_optional=True)
        if not counts:
            yield _Scan(0, "(hit)", "nodes", [])
            yield _Scan(1, "()-[hit]->()", "relationships", [])
            return
        for row in counts[0][0]["nodes"]:
            if row["count"] and (label := row.get("label")):
                name = f"(:{cypher_name(label)})"
                yield _Scan(
                    row["count"], f"(hit:{cypher_name(label)})", name, indexed["NODE", label]
                )
            elif row["count"]:
                yield _Scan(row["count"] + 1, "(hit:!%)", "any node without a label", [])
        for row in counts[0][0]["relationships"]:
            if row["count"] and row.keys() == {"relationshipType", "count"}:
                name = cypher_name(row["relationshipType"])
                keys = indexed["RELATIONSHIP", row["relationshipType"]]
                yield _Scan(row["count"], f"()-[hit:{name}]->()", f"[:{name}]", keys)

    def _collect(
        self,
        scores: Counter[tuple[bool, str]],
        query: str,
        *,
        is_optional: bool = False,
        **values: Any,
    ) -> bool:
        """Add the hits of a query to ``scores``. Returns whether the query has succeeded."""
        rows = self._read(query, is_optional=is_optional, **values)
        for hit, score in rows or ():
            key = "type" in hit, hit["elementId"]
            self._entities[key] = hit
            scores[key] = max(scores[key], score)
        return rows is not None

    def _read(
        self, query: str, *, is_optional: bool = False, **values: Any
    ) -> list[list[Any]] | None:
        """Run a query in the remaining time. Returns None if it meets a limit.

        The search can do without a query that ``is_optional``. Such a query gets only half of the
        time, and may fail for any reason, such as a missing privilege.
        """
        seconds = (self._deadline - time.monotonic()) / (2 if is_optional else 1)
        if seconds <= 0:
            return None
        try:
            result = self._db.query(query, values, read=True, timeout=seconds, limit=self._limit)
            return [list(row.values()) for row in result.json_data()]
        except QueryError as error:
            if is_optional or error.code in _LIMITS:
                return None
            raise


def _term(word: str) -> str:
    """Quote a word, so that none of it is an operator of the full-text query language."""
    if word.isascii() and word.isidentifier() and word not in ("AND", "OR", "NOT", "TO"):
        return word  # with the analyzer 'code', a phrase would match only the whole identifier
    return '"' + word.replace("\\", "\\\\").replace('"', '\\"') + '"'
