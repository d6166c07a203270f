"""A generated social network with skewed degrees, and questions about all of it.

At scale 1 it has 3 million nodes and 13 million relationships. No statement can use a relationship
twice in one pattern, so the answers are the same in engines that allow that.
"""

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

WORDS = "alder birch cedar dune elm fern grove heath iris juniper kelp larch moss nettle oak pine"
WORDS += " quince reed sage thyme"
COUNTRIES, CITIES, TAG_CLASSES, TAGS = 111, 1_343, 71, 16_000

# Nodes by label, with the key "id". Relationships by type and the labels of their ends "a" and "b".
Nodes = dict[str, pa.Table]
Links = dict[tuple[str, str, str], pa.Table]

STATEMENTS = {
    "most_liked": (
        "MATCH (:Person)-[:LIKES]->(m:Message) RETURN m.id AS id, m.browser AS browser, "
        "count(*) AS n ORDER BY n DESC, id LIMIT 5"
    ),
    "by_browser": (
        "MATCH (m:Message) RETURN m.browser AS browser, m.day / 100 AS period, count(*) AS n, "
        "sum(m.length) AS total ORDER BY browser, period"
    ),
    "contains": (
        "MATCH (m:Message) WHERE m.content CONTAINS 'oak pine' AND m.length > 100 RETURN count(*)"
    ),
    "lower_case": (
        "MATCH (m:Message)-[:HAS_CREATOR]->(p:Person) WHERE toLower(m.browser) = 'safari' AND "
        "toUpper(p.name) STARTS WITH 'OAK' RETURN count(*)"
    ),
    "distinct_texts": "MATCH (m:Message) WHERE m.day < 500 RETURN count(DISTINCT m.content)",
    "longest": (
        "MATCH (m:Message)-[:HAS_CREATOR]->(p:Person) RETURN m.id AS id, p.name AS name ORDER "
        "BY m.length DESC, id LIMIT 10"
    ),
    "by_country": (
        "MATCH "
        "(c:Country)<-[:IS_PART_OF]-(:City)<-[:IS_LOCATED_IN]-(:Person)<-[:HAS_CREATOR]-(m:Message)"
        " RETURN c.name AS name, count(m) AS n, max(m.length) AS longest ORDER BY n DESC, name "
        "LIMIT 5"
    ),
    "tag_audience": (
        "MATCH (k:TagClass)<-[:HAS_TYPE]-(:Tag)<-[:HAS_TAG]-(:Message)<-[:LIKES]-(p:Person) "
        "RETURN k.name AS name, count(DISTINCT p.id) AS n ORDER BY n DESC, name LIMIT 5"
    ),
    "two_hops": ("MATCH (:Forum)-[:HAS_MEMBER]->(p:Person)-[:LIKES]->(:Message) RETURN count(*)"),
    "three_hops": (
        "MATCH (a:Person)-[:KNOWS]->(:Person)-[:KNOWS]->(:Person)-[:KNOWS]->(d:Person) WHERE "
        "a.age < 40 AND d.age > 30 RETURN count(*)"
    ),
    "reach_of_forum": (
        "MATCH (f:Forum)-[:HAS_MEMBER]->(:Person)-[:KNOWS]->(:Person)-[:HAS_INTEREST]->(:Tag) "
        "RETURN f.id AS id, count(*) AS n ORDER BY n DESC, id LIMIT 5"
    ),
    "star": (
        "MATCH (p:Person)-[:HAS_INTEREST]->(:Tag), (p)<-[:HAS_MEMBER]-(:Forum), "
        "(p)-[:IS_LOCATED_IN]->(c:City) RETURN c.name AS name, count(*) AS n ORDER BY n DESC, "
        "name LIMIT 5"
    ),
    "optional_star": (
        "MATCH (p:Person) OPTIONAL MATCH (p)-[:HAS_INTEREST]->(t:Tag) OPTIONAL MATCH "
        "(p)<-[:HAS_MEMBER]-(f:Forum) RETURN p.id AS id, count(DISTINCT t.id) AS tags, "
        "count(DISTINCT f.id) AS forums ORDER BY forums DESC, id LIMIT 5"
    ),
    "triangles": (
        "MATCH (a:Person)-[:KNOWS]->(b:Person)-[:KNOWS]->(c:Person), (a)-[:KNOWS]->(c) RETURN "
        "count(*)"
    ),
    "friends_in_forum": (
        "MATCH (f:Forum)-[:HAS_MEMBER]->(a:Person)-[:KNOWS]->(b:Person)<-[:HAS_MEMBER]-(f) "
        "RETURN count(*)"
    ),
    "liked_by_friend": (
        "MATCH (a:Person)-[:LIKES]->(m:Message)-[:HAS_CREATOR]->(b:Person)<-[:KNOWS]-(a) RETURN"
        " count(*)"
    ),
    "same_tag_reply": (
        "MATCH (t:Tag)<-[:HAS_TAG]-(r:Message)-[:REPLY_OF]->(m:Message)-[:HAS_TAG]->(t) RETURN "
        "count(*)"
    ),
    "like_alike": (
        "MATCH (a:Person)-[:LIKES]->(:Message)<-[:LIKES]-(b:Person) WHERE a.id < b.id RETURN "
        "a.id AS x, b.id AS y, count(*) AS n ORDER BY n DESC, x, y LIMIT 5"
    ),
    "never_answered": (
        "MATCH (:Forum)-[:CONTAINER_OF]->(m:Message) WHERE NOT EXISTS { MATCH "
        "(m)<-[:REPLY_OF]-(:Message) } RETURN count(*)"
    ),
    "thread_sizes": (
        "MATCH (:Forum)-[:CONTAINER_OF]->(m:Message)<-[:REPLY_OF*1..6]-(r:Message) RETURN m.id "
        "AS id, count(*) AS n ORDER BY n DESC, id LIMIT 5"
    ),
    "one_city": (
        "MATCH (:City {name: "
        "'city7'})<-[:IS_LOCATED_IN]-(p:Person)<-[:HAS_CREATOR]-(m:Message)-[:HAS_TAG]->(t:Tag)"
        " WHERE m.content CONTAINS 'kelp' RETURN t.name AS name, count(*) AS n ORDER BY n DESC,"
        " name LIMIT 5"
    ),
    "one_tag": (
        "MATCH "
        "(p:Person)<-[:HAS_CREATOR]-(r:Message)-[:REPLY_OF]->(:Message)-[:HAS_TAG]->(t:Tag) "
        "WHERE t.name = 'tag40' RETURN count(DISTINCT p.id)"
    ),
}


def pairs(starts: np.ndarray, ends: np.ndarray) -> pa.Table:
    """The distinct pairs of two columns of keys."""
    both = np.unique(starts.astype(np.int64) << 32 | ends)
    return pa.table({"a": both >> 32, "b": both & 0xFFFFFFFF})


class Network:
    """Draws the tables of one scale, the same ones each time."""

    def __init__(self, scale: float) -> None:
        self.rng = np.random.default_rng(1)
        self.people, self.forums = int(10_000 * scale), int(90_000 * scale)
        self.posts, self.replies = int(1_000_000 * scale), int(2_000_000 * scale)
        self.messages = self.posts + self.replies

    def skewed(self, limit: int, size: int, power: float = 2.0) -> np.ndarray:
        return (limit * self.rng.random(size) ** power).astype(np.int64)

    def texts(self, size: int, words: int) -> pa.Array:
        choices = pa.array(WORDS.split())
        columns = [choices.take(self.rng.integers(0, len(choices), size)) for _ in range(words)]
        return pc.binary_join_element_wise(*columns, " ")

    def nodes(self) -> Nodes:
        def table(size: int, **columns: object) -> pa.Table:
            return pa.table({"id": np.arange(size), **columns})

        def named(size: int, word: str) -> pa.Table:
            return table(size, name=[f"{word}{number}" for number in range(size)])

        rng, people, messages = self.rng, self.people, self.messages
        browsers = np.array(["Firefox", "Chrome", "Safari", "Opera"])
        return {
            "Country": named(COUNTRIES, "country"),
            "City": named(CITIES, "city"),
            "TagClass": named(TAG_CLASSES, "class"),
            "Tag": named(TAGS, "tag"),
            "Forum": table(self.forums, title=self.texts(self.forums, 4)),
            "Person": table(people, name=self.texts(people, 2), age=rng.integers(18, 80, people)),
            "Message": table(
                messages,
                content=self.texts(messages, 8),
                length=self.skewed(2000, messages, 3),
                day=rng.integers(0, 1000, messages),
                browser=browsers[self.skewed(len(browsers), messages)],
            ),
        }

    def friendships(self) -> pa.Table:
        """Half of a person's friends are near by key, and so live in the same cities."""
        size = 18 * self.people
        one = self.skewed(self.people, size, 1.6)
        near = (one + self.rng.integers(1, 60, size)) % self.people
        other = np.where(self.rng.random(size) < 0.5, near, self.skewed(self.people, size, 1.6))
        return pairs(np.minimum(one, other)[one != other], np.maximum(one, other)[one != other])

    def threads(self) -> pa.Table:
        """Half of the replies answer a post, and the others an earlier reply."""
        rng, posts, replies = self.rng, self.posts, self.replies
        earlier = posts + (np.arange(replies) * rng.random(replies)).astype(np.int64)
        parents = np.where(
            rng.random(replies) < 0.5, self.skewed(posts // 4, replies, 1.5), earlier
        )
        parents[0] = 0
        return pairs(np.arange(posts, self.messages), parents)

    def links(self) -> Links:
        skewed, drawn, each = self.skewed, self.rng.integers, np.arange
        people, forums, posts, messages = self.people, self.forums, self.posts, self.messages
        interests, members = 23 * people, 18 * forums
        tagged, likes = int(1.1 * messages), int(0.7 * messages)
        homes = (each(people) // 40 * 7 + drawn(0, 3, people)) % CITIES
        return {
            ("IS_PART_OF", "City", "Country"): pairs(each(CITIES), skewed(COUNTRIES, CITIES, 3)),
            ("HAS_TYPE", "Tag", "TagClass"): pairs(each(TAGS), skewed(TAG_CLASSES, TAGS, 3)),
            ("IS_LOCATED_IN", "Person", "City"): pairs(each(people), homes),
            ("KNOWS", "Person", "Person"): self.friendships(),
            ("HAS_INTEREST", "Person", "Tag"): pairs(
                drawn(0, people, interests), skewed(TAGS, interests, 3)
            ),
            ("HAS_MEMBER", "Forum", "Person"): pairs(
                skewed(forums, members, 1.5), skewed(people, members, 1.6)
            ),
            ("CONTAINER_OF", "Forum", "Message"): pairs(drawn(0, forums, posts), each(posts)),
            ("HAS_CREATOR", "Message", "Person"): pairs(
                each(messages), skewed(people, messages, 1.6)
            ),
            ("REPLY_OF", "Message", "Message"): self.threads(),
            ("HAS_TAG", "Message", "Tag"): pairs(
                drawn(0, messages, tagged), skewed(TAGS, tagged, 3)
            ),
            ("LIKES", "Person", "Message"): pairs(
                skewed(people, likes, 1.6), skewed(messages, likes, 2.5)
            ),
        }
