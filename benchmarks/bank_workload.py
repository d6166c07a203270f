"""A generated bank, and what analysts ask of it: subqueries, lists, maps, dates and paths."""

from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from social_network import WORDS, Links, Nodes

KEYED = "Customer", "Account", "Merchant", "Payment", "City", "Category"
SCHEMA = [
    *(f"CREATE CONSTRAINT IF NOT EXISTS FOR (n:{each}) REQUIRE n.id IS UNIQUE" for each in KEYED),
    "CREATE INDEX IF NOT EXISTS FOR (n:Payment) ON n.at",
    "CALL db.awaitIndexes(600)",
]
FIRST_MS, SPAN_MS = 1_704_067_200_000, 730 * 86_400_000  # the years 2024 and 2025
CITIES, CATEGORIES, INNER_CATEGORIES = 300, 341, 85

STATEMENTS = {
    "by_month": (
        "MATCH (p:Payment) WHERE p.amount > $i RETURN date.truncate('month', p.at) AS month, "
        "p.status AS status, count(*), percentileDisc(p.amount, 0.9)"
    ),
    "cohorts": (
        "MATCH (c:Customer)-[:OWNS]->()-[:MADE]->(p) WHERE p.at > c.since AND p.amount > $i RETURN"
        " c.since.quarter AS cohort, duration.inMonths(c.since, p.at).months AS age, "
        "count(DISTINCT c)"
    ),
    "latest_of_each": (
        "MATCH (a:Account)-[:MADE]->(p)-[:TO]->(m) WHERE p.amount > $i WITH a, p, m ORDER BY p.at "
        "DESC WITH a, head(collect({merchant: m, amount: p.amount})) AS last RETURN "
        "last.merchant.id AS id, sum(last.amount) AS total ORDER BY total DESC, id LIMIT 10"
    ),
    "top_of_each": (
        "MATCH (m:Merchant) CALL (m) { MATCH (m)<-[:TO]-(p) WHERE p.amount > $i RETURN p ORDER BY "
        "p.amount DESC, p.id LIMIT 3 } RETURN p.status, sum(p.amount)"
    ),
    "gaps": (
        "MATCH (a:Account)-[:MADE]->(p) WITH a, p ORDER BY p.at WITH a, collect(p.at) AS times "
        "WHERE size(times) > 5 + $i UNWIND range(1, size(times) - 1) AS k WITH a, "
        "duration.inSeconds(times[k - 1], times[k]).seconds AS gap RETURN a.kind, min(gap), "
        "avg(gap)"
    ),
    "outliers": (
        "MATCH (m:Merchant)<-[:TO]-(p) WITH m, avg(p.amount) AS mean, stDev(p.amount) AS spread, "
        "collect(p) AS payments RETURN m.id AS id, size([p IN payments WHERE p.amount > mean + (3 "
        "+ $i) * spread]) AS n ORDER BY n DESC, id LIMIT 10"
    ),
    "share_of_total": (
        "MATCH (c:Customer)-[:OWNS]->()-[:MADE]->(p) WHERE p.amount > $i WITH c, sum(p.amount) AS "
        "spent WITH sum(spent) AS total, collect({c: c, spent: spent}) AS rows UNWIND rows AS row "
        "RETURN row.c.id AS id, 1.0 * row.spent / total AS share ORDER BY share DESC, id LIMIT 10"
    ),
    "in_and_out": (
        "MATCH (a:Account) OPTIONAL MATCH (a)<-[s:SENT]-() WHERE s.at > datetime('2025-06-01') + "
        "duration({days: $i}) WITH a, sum(s.amount) AS got OPTIONAL MATCH (a)-[s:SENT]->() WHERE "
        "s.at > datetime('2025-06-01') + duration({days: $i}) WITH a, got, sum(s.amount) AS gave "
        "RETURN a.id AS id, got - gave AS net ORDER BY net DESC, id LIMIT 10"
    ),
    "dormant": (
        "MATCH (c:Customer)-[:LIVES_IN]->(t) WHERE NOT EXISTS { (c)-[:OWNS]->()-[:MADE]->(p) WHERE"
        " p.at > datetime('2025-06-01') + duration({days: $i}) } AND COUNT { (c)-[:USES]->() } > 1"
        " RETURN t.name AS name, count(*) AS n ORDER BY n DESC, name LIMIT 10"
    ),
    "profile": (
        "MATCH (c:Customer) WHERE c.risk > 0.5 + $i / 100.0 WITH c {.id, accounts: "
        "[(c)-[:OWNS]->(a) | a {.balance, paid: reduce(s = 0, x IN [(a)-[:MADE]->(p) | p.amount] |"
        " s + x)}]} AS c RETURN c.id AS id, reduce(s = 0, a IN c.accounts | s + a.paid - "
        "a.balance) AS n ORDER BY n DESC, id LIMIT 10"
    ),
    "within_a_set": (
        "MATCH (c:Customer)-[:OWNS]->(a) WHERE c.risk > 0.95 + $i / 1000.0 WITH collect(a) AS "
        "watched UNWIND watched AS a MATCH (a)-[s:SENT]->(b) WHERE b IN watched RETURN count(*), "
        "sum(s.amount)"
    ),
    "own_circle": (
        "MATCH (c:Customer)-[:USES]->()<-[:USES]-(o) WHERE c.risk > 0.8 + $i / 100.0 WITH c, "
        "collect(DISTINCT o) AS circle OPTIONAL MATCH (c)-[:OWNS]->()-[s:SENT]-()<-[:OWNS]-(o) "
        "WHERE o IN circle RETURN c.id AS id, count(s) AS n ORDER BY n DESC, id LIMIT 10"
    ),
    "alike": (
        "MATCH (:Account {id: 50 + $i})-[:MADE]->()-[:TO]->(m) WITH collect(DISTINCT m.id) AS mine"
        " MATCH (b:Account)-[:MADE]->()-[:TO]->(m) WITH mine, b, collect(DISTINCT m.id) AS theirs "
        "WITH b, size([x IN theirs WHERE x IN mine]) AS both, size(mine) + size(theirs) AS sizes "
        "RETURN b.id AS id, 1.0 * both / (sizes - both) AS score ORDER BY score DESC, id LIMIT 10"
    ),
    "pattern_in_a_list": (
        "MATCH (k:Category {id: 21 + $i}), (:City {id: "
        "0})<-[:LIVES_IN]-(c)-[:OWNS]->()-[:MADE]->(p) WITH k, c, collect(p) AS paid RETURN c.id "
        "AS id, size([p IN paid WHERE (p)-[:TO]->()-[:IN]->()-[:UNDER]->(k)]) AS n ORDER BY n "
        "DESC, id LIMIT 10"
    ),
    "score_of_pairs": (
        "MATCH (m:Merchant {id: 3 + $i})<-[:TO]-()<-[:MADE]-(a) WITH DISTINCT m, a MATCH "
        "(a)-[:SENT]->(b) RETURN a.id AS id, sum(size([(m)<-[:TO]-(p)<-[:MADE]-(b) WHERE p.amount "
        "> 3000 | p])) AS n ORDER BY n DESC, id LIMIT 10"
    ),
    "roll_up": (
        "MATCH (k:Category)<-[:UNDER*0..]-()<-[:IN]-()<-[:TO]-(p) WHERE p.at > "
        "datetime('2025-06-01') + duration({days: $i}) RETURN k.name AS name, sum(p.amount) AS "
        "total ORDER BY total DESC, name LIMIT 10"
    ),
    "passed_on": (
        "MATCH ()-[x:SENT]->(a:Account)-[y:SENT]->() WHERE x.amount > 20000 + $i AND x.at < y.at <"
        " x.at + duration('P2D') AND y.amount > 0.8 * x.amount RETURN a.id AS id, count(*) AS n "
        "ORDER BY n DESC, id LIMIT 10"
    ),
    "rings": (
        "MATCH (a:Account {kind: 'business'})-[x:SENT]->(b)-[y:SENT]->(c)-[z:SENT]->(a) WHERE x.at"
        " < y.at < z.at AND x.amount > 5000 + $i RETURN count(*), count(DISTINCT a)"
    ),
    "follow_the_money": (
        "MATCH path = (:Account {id: 900 + $i})-[s:SENT*1..5]->(b) WHERE all(k IN range(0, size(s)"
        " - 2) WHERE s[k].at < s[k + 1].at) RETURN length(path), count(DISTINCT b), max(reduce(t ="
        " 0, x IN s | t + x.amount))"
    ),
    "near_the_risky": (
        "MATCH (c:Customer)-[:OWNS]->(a) WHERE c.risk > 0.999 - $i / 100000.0 MATCH "
        "(a)-[:SENT*1..3]->(b) RETURN c.id AS id, count(DISTINCT b) AS n ORDER BY n DESC, id LIMIT"
        " 10"
    ),
    "distances": (
        "MATCH (:City {id: 100 + $i})<-[:LIVES_IN]-()-[:OWNS]->(a), (b:Account) WHERE 70000 <= "
        "b.id < 70004 AND a <> b MATCH path = shortestPath((a)-[:SENT*..8]->(b)) RETURN "
        "length(path), count(*)"
    ),
    "words": (
        "MATCH (p:Payment) WHERE p.amount > $i UNWIND split(p.note, ' ') AS word RETURN word + '/'"
        " + p.status AS key, count(*) AS n ORDER BY n DESC, key LIMIT 10"
    ),
    "duplicates": (
        "MATCH (c:Customer) WHERE c.id > $i WITH toLower(trim(c.email)) AS email, collect(c) AS "
        "same WHERE size(same) > 1 AND any(f IN same[0].flags WHERE f IN same[1].flags) RETURN "
        "split(email, '@')[1] AS domain, count(*)"
    ),
    "what_is_there": (
        "MATCH (a)-[r]->(b) WHERE a.id >= $i RETURN labels(a), type(r), size(keys(r)), labels(b), "
        "count(*)"
    ),
}


class Bank:
    """At scale 1 it has 0.8 million nodes and 2.3 million relationships."""

    def __init__(self, scale: float) -> None:
        self.random = np.random.default_rng(5)
        self.customers, self.accounts = int(60_000 * scale), int(100_000 * scale)
        self.merchants, self.devices = int(5_000 * scale), int(50_000 * scale)
        self.payments, self.transfers = int(600_000 * scale), int(800_000 * scale)

    def skewed(self, limit: int, size: int, power: float = 2.0) -> Any:
        return (limit * self.random.random(size) ** power).astype(np.int64)

    def texts(self, size: int, length: int) -> pa.Array:
        words = pa.array(WORDS.split())
        drawn = (words.take(self.random.integers(0, len(words), size)) for _ in range(length))
        return pc.binary_join_element_wise(*drawn, " ")

    def times(self, size: int) -> pa.Array:
        offsets = self.random.permutation(size) * (SPAN_MS // size)
        return pa.array(FIRST_MS + offsets, pa.timestamp("ms"))

    def cents(self, size: int) -> Any:
        return np.exp(self.random.normal(8, 1.3, size)).astype(np.int64)

    def nodes(self) -> Nodes:
        def table(size: int, **columns: Any) -> pa.Table:
            return pa.table({"id": np.arange(size), **columns})

        people, accounts, payments = self.customers, self.accounts, self.payments
        words, different = WORDS.split(), people - people // 50
        emails = [
            f"{'uUU'[i % 3]}ser{i % different}@{words[i % 20]}.example" for i in range(people)
        ]
        kinds = np.array(["current", "savings", "business"])[self.skewed(3, accounts)]
        states = np.array(["settled", "refunded", "disputed"])[self.skewed(3, payments, 8)]
        return {
            "Customer": table(
                people,
                name=self.texts(people, 3),
                email=emails,
                since=self.times(people),
                risk=self.random.random(people),
                flags=pc.split_pattern(self.texts(people, 3), " "),
            ),
            "Account": table(accounts, kind=kinds, balance=self.cents(accounts)),
            "Merchant": table(self.merchants, name=self.texts(self.merchants, 3)),
            "Device": table(self.devices),
            "Category": table(CATEGORIES, name=[f"category{i}" for i in range(CATEGORIES)]),
            "City": table(CITIES, name=[f"city{i}" for i in range(CITIES)]),
            "Payment": table(
                payments,
                at=self.times(payments),
                amount=self.cents(payments),
                note=self.texts(payments, 4),
                status=states,
            ),
        }

    def links(self) -> Links:
        def table(a: Any, b: Any, **columns: Any) -> pa.Table:
            return pa.table({"a": a, "b": b, **columns})

        people, accounts, payments = self.customers, self.accounts, self.payments
        shops, sent = self.merchants, self.transfers
        each, drawn, skewed = np.arange, self.random.integers, self.skewed
        payer = skewed(accounts, sent, 1.4)
        near = (payer + self.random.choice([-1, 1], sent) * drawn(1, 30, sent)) % accounts
        payee = np.where(self.random.random(sent) < 0.6, near, skewed(accounts, sent))
        return {
            ("OWNS", "Customer", "Account"): table(drawn(0, people, accounts), each(accounts)),
            ("LIVES_IN", "Customer", "City"): table(each(people), skewed(CITIES, people)),
            ("USES", "Customer", "Device"): table(
                drawn(0, people, 2 * people), skewed(self.devices, 2 * people, 1.5)
            ),
            ("MADE", "Account", "Payment"): table(skewed(accounts, payments, 1.7), each(payments)),
            ("TO", "Payment", "Merchant"): table(each(payments), skewed(shops, payments, 2.5)),
            ("IN", "Merchant", "Category"): table(
                each(shops), drawn(INNER_CATEGORIES, CATEGORIES, shops)
            ),
            ("UNDER", "Category", "Category"): table(
                each(1, CATEGORIES), each(CATEGORIES - 1) // 4
            ),
            ("SENT", "Account", "Account"): table(
                payer, payee, at=self.times(sent), amount=self.cents(sent)
            ),
        }
