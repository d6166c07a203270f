"""Conditions on pairs of records beside DuckDB, and merges of duplicates beside plain Cypher.

    OMP_NUM_THREADS=1 python benchmarks/matching.py [--only NAME,...] [--people 40000]

The pairs are the people of each town, 780,000 by default. The figures are CPU seconds of this
process with ``rayft.open``, the best of three runs. The counts must be equal, except that APOC's
Jaro-Winkler distance counts half transpositions, and that DuckDB's nearest to Dice's similarity is
Jaccard's of single letters. Needs duckdb.
"""

import argparse
import time
from collections.abc import Callable
from functools import partial
from typing import Any

import duckdb
import numpy as np
import pyarrow as pa

import rayft

SYLLABLES = "an bel cor da el fi gun hal is jo ka lu mar né ol pe ri sø tam ul"
# Cypher's condition on the people a and b, and that of SQL if it differs.
CONDITIONS = {
    "levenshtein": (
        "apoc.text.levenshteinDistance(a.plain, b.plain) < 5",
        "levenshtein(a.plain, b.plain) < 5",
    ),
    "jaro_winkler": (
        "apoc.text.jaroWinklerDistance(a.plain, b.plain) < 0.2",
        "jaro_winkler_similarity(a.plain, b.plain) > 0.8",
    ),
    "jaro_winkler_accents": (
        "apoc.text.jaroWinklerDistance(a.name, b.name) < 0.2",
        "jaro_winkler_similarity(a.name, b.name) > 0.8",
    ),
    "similarity": (
        "apoc.text.levenshteinSimilarity(a.plain, b.plain) > 0.51",
        "1 - levenshtein(a.plain, b.plain) / greatest(len(a.plain), len(b.plain)) > 0.51",
    ),
    "dice": (
        "apoc.text.sorensenDiceSimilarity(a.plain, b.plain) > 0.6",
        "jaccard(a.plain, b.plain) > 0.8",
    ),
    "hamming": (
        "apoc.text.hammingDistance(a.phone, b.phone) < 4",
        "hamming(a.phone, b.phone) < 4",
    ),
    "lowered": (
        "toLower(a.first) <> toLower(b.first)",
        "lower(a.first) <> lower(b.first)",
    ),
    "contains": ("a.name CONTAINS b.first", "contains(a.name, b.first)"),
    "starts_with": ("a.name STARTS WITH b.first", "starts_with(a.name, b.first)"),
    "left": ("left(a.name, 3) <> left(b.name, 3)", None),
    "left_by_size": (
        "left(a.name, size(b.first)) = b.first",
        "left(a.name, len(b.first)) = b.first",
    ),
    "substring": (
        "substring(a.plain, 2, 4) < substring(b.plain, 2, 4)",
        "substring(a.plain, 3, 4) < substring(b.plain, 3, 4)",
    ),
    "replace": ("replace(a.name, b.first, '') <> a.name", None),
    "size": ("abs(size(a.name) - size(b.name)) < 2", "abs(len(a.name) - len(b.name)) < 2"),
    "days": ("abs(duration.inDays(a.born, b.born).days) < 365", "abs(b.born - a.born) < 365"),
    "years": ("abs(a.born.year - b.born.year) < 2", "abs(year(a.born) - year(b.born)) < 2"),
    "between": (
        "duration.between(a.born, b.born).years > 20",
        "date_sub('year', a.born, b.born) > 20",
    ),
    "later": ("a.born + duration('P1Y') < b.born", "a.born + INTERVAL 1 YEAR < b.born"),
    "cleaned": (
        "apoc.text.jaroWinklerDistance(toLower(trim(a.name)), toLower(trim(b.name))) < 0.001",
        "jaro_winkler_similarity(lower(trim(a.name)), lower(trim(b.name))) > 0.999",
    ),
    "shared_word": (
        "any(word IN split(a.name, ' ') WHERE word IN split(b.name, ' '))",
        "list_has_any(split(a.name, ' '), split(b.name, ' '))",
    ),
    "either_score": (
        "(apoc.text.distance(a.plain, b.plain) < 5 OR apoc.text.distance(a.phone, b.phone) < 3)",
        "(levenshtein(a.plain, b.plain) < 5 OR levenshtein(a.phone, b.phone) < 3)",
    ),
}
PAIRS = "a.town = b.town AND a.id < b.id"
# Whole conditions, which choose the pairs in other ways.
BLOCKS = {
    "element_ids": (
        "a.town = b.town AND elementId(a) < elementId(b)",
        "a.town = b.town AND a.id < b.id",
    ),
    "by_date": ("a.born = b.born AND a.id < b.id", None),
    "by_date_and_text": ("a.born = b.born AND a.first = b.first AND a.id < b.id", None),
    "by_last_name": (
        f"{PAIRS} AND split(a.name, ' ')[1] = split(b.name, ' ')[1]",
        f"{PAIRS} AND split(a.name, ' ')[2] = split(b.name, ' ')[2]",
    ),
}
DUPLICATES = "UNWIND $pairs AS pair MATCH (a:Person {id: pair[0]}), (b:Person {id: pair[1]}) "
BY_PROCEDURE = "CALL apoc.refactor.mergeNodes([a, b], {}) YIELD node RETURN count(*)"
BY_CLAUSES = """
CALL (a, b) { MATCH (b)-[r:KNOWS]->(c) CREATE (a)-[s:KNOWS]->(c) SET s = properties(r) }
CALL (a, b) { MATCH (b)<-[r:KNOWS]-(c) CREATE (a)<-[s:KNOWS]-(c) SET s = properties(r) }
WITH a, b, properties(b) AS values DETACH DELETE b SET a += values RETURN count(*)
"""
MERGED_PAIRS = 500


def people(count: int) -> pa.Table:
    random = np.random.default_rng(1)
    parts = np.array(SYLLABLES.split())[random.integers(0, 20, (count, 5))].tolist()
    names = [f"{''.join(each[:2])} {''.join(each[2:])}".title() for each in parts]
    columns = {
        "id": [f"P{number:07x}" for number in random.permutation(count).tolist()],
        "name": names,
        "first": [name.split()[0] for name in names],
        "plain": [name.encode("ascii", "ignore").decode().lower() for name in names],
        "phone": random.integers(10**6, 10**7, count).astype(str),
        "town": random.integers(0, count // 40, count),
        "born": random.integers(0, 18_000, count).astype("datetime64[D]"),
    }
    return pa.table(columns)


def best(work: Callable[[], Any]) -> tuple[float, Any]:
    """Return the least CPU time of three runs, and the answer."""
    times = []
    for _ in range(3):
        began = time.process_time()
        answer = work()
        times.append(time.process_time() - began)
    return min(times), answer


def show(name: str, ours: tuple[float, Any], theirs: tuple[float, Any]) -> None:
    if ours[1] != theirs[1] and not name.startswith(("jaro_winkler", "dice")):
        raise SystemExit(f"{name}: Rayft says {ours[1]}, and its peer {theirs[1]}")
    print(f"{name:22}{ours[0]:8.3f} {theirs[0]:8.3f} {ours[0] / theirs[0]:8.1f}", flush=True)


def merges(db: rayft.Database, ids: pa.ChunkedArray) -> None:
    """Each run merges other pairs. A person has six relationships on average."""
    random = np.random.default_rng(2)
    starts, ends, since = random.integers(0, len(ids), (3, 3 * len(ids)))
    table = pa.table({"a": ids.take(starts), "b": ids.take(ends), "since": since})
    db.import_relationships(table, "KNOWS", start=("Person", "a"), end=("Person", "b"))
    batches = iter(np.array(ids.to_pylist()[: 24 * MERGED_PAIRS]).reshape(12, -1, 2).tolist())

    def merge(tail: str) -> Any:
        return db.query(DUPLICATES + tail, pairs=next(batches)).single()[0]

    for _ in range(2):  # a checkpoint of the load runs beside the first round
        times = [best(partial(merge, tail)) for tail in (BY_PROCEDURE, BY_CLAUSES)]
    show("merge_nodes", *times)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", default=",".join([*CONDITIONS, *BLOCKS, "merge_nodes"]))
    parser.add_argument("--people", type=int, default=40_000)
    options = parser.parse_args()
    source = people(options.people)
    sql = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
    sql.register("source", source)
    sql.execute("CREATE TABLE t AS FROM source")
    print(f"{'':22}Rayft, s  peer, s    ratio")
    with rayft.open() as db:

        def ours(condition: str) -> Any:
            text = f"MATCH (a:Person), (b:Person) WHERE {condition} RETURN count(*)"
            return db.query(text).single()[0]

        def theirs(condition: str) -> Any:
            text = f"SELECT count(*) FROM t a, t b WHERE {condition}"
            return sql.execute(text).fetchall()[0][0]

        db.import_nodes(source, "Person", key="id")
        for name in options.only.split(","):
            if name == "merge_nodes":
                merges(db, source["id"])
            else:
                cypher, other = BLOCKS.get(name) or CONDITIONS[name]
                first = "" if name in BLOCKS else f"{PAIRS} AND "
                own = best(partial(ours, first + cypher))
                show(name, own, best(partial(theirs, first + (other or cypher))))


if __name__ == "__main__":
    main()
