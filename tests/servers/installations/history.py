"""A seeded history with every type of value and every kind of index."""

from random import Random
from typing import Any

from tests.servers.installations.cluster import SERVERS, Cluster

# All but the last have had other rules in some version of pytz since 2022.
ZONES = ("America/Vancouver", "America/Asuncion", "Asia/Almaty", "Africa/Cairo", "Europe/Berlin")
NEW_ZONE = "America/Coyhaique"
DAYS = ("2027-01-15", "2027-07-15", "2026-10-25", "2090-07-01", "1880-05-01")
# The last words have letters that only later versions of Unicode know.
WORDS = (
    "running",
    "runs",
    "Straße",
    "İstanbul",
    "東京",
    "\U00011f04\U00011f05",
    "\ua7cb\U00010d50",
)

AT = "(datetime($at) + duration({minutes: 30 * i}))"
VALUES = (
    "i % 2 = 0",
    "$number + i",
    "($number + i) / 7.0",
    "$text",
    "$bytes",
    "[i, $number]",
    "[i / 3.0, 0.0 / 0.0]",
    "split($text, ' ')",
    *(f"{kind}({AT})" for kind in ("date", "time", "localtime", "localdatetime", "datetime")),
    "datetime({epochSeconds: $number, timezone: '+05:30'})",
    "duration({months: i, seconds: $number})",
    "point({latitude: i, longitude: $number % 180, height: 1})",
    "vector([i, 2], 2, INTEGER8)",
    "uuid('550e8400-e29b-41d4-a716-446655440000')",
    f"[{AT}, {AT}]",
    f"{{at: {AT}, more: [null, [{AT}]]}}",
)
SCHEMA = (
    "CREATE CONSTRAINT slot FOR (n:Slot) REQUIRE n.at IS UNIQUE",
    "CREATE INDEX value FOR (n:Item) ON (n.value)",
    "CREATE INDEX pair FOR (n:Item) ON (n.at, n.text)",
    "CREATE INDEX nested FOR (n:Item) ON (n.value.at)",
    "CREATE INDEX link FOR ()-[r:IN]-() ON (r.at)",
    "CREATE TEXT INDEX text FOR (n:Item) ON (n.text)",
    "CREATE POINT INDEX place FOR (n:Item) ON (n.place)",
    "CREATE FULLTEXT INDEX words FOR (n:Item) ON EACH [n.text] "
    "OPTIONS {indexConfig: {`fulltext.analyzer`: 'english'}}",
    "CREATE VECTOR INDEX near FOR (n:Item) ON (n.embedding) "
    "OPTIONS {indexConfig: {`vector.dimensions`: 3, `vector.similarity_function`: 'euclidean'}}",
)
CREATE = f"""
UNWIND range(1, $count) AS i
MERGE (s:Slot {{at: {AT}}})
CREATE (:Item {{value: VALUE, at: s.at, text: $text, place: point({{x: i, y: $number % 50}}),
               embedding: [i * 1.0, $number * 1.0, 1.0]}})-[:IN {{at: s.at}}]->(s)
"""
SOME = "MATCH (n) WHERE id(n) % 23 = $number % 23 WITH n, id(n) % 50 AS i"
CHANGES = (
    f"{SOME} DETACH DELETE n",
    f"{SOME} WHERE n:Item SET n.value = VALUE, n.text = $text, n.at = n.at + duration('P100D')",
    f"{SOME} MATCH (n)-[r]->(s) SET r.at = n.at, n.value = s.at",
)
SEARCHES = [
    "MATCH (n:Item) WHERE n.text CONTAINS 'ß' RETURN id(n) AS id ORDER BY id",
    "MATCH (n:Item) WHERE point.distance(n.place, point({x: 0, y: 20})) < 20 "
    "RETURN id(n) AS id ORDER BY id",
    "CALL db.index.fulltext.queryNodes('words', 'run') YIELD node RETURN id(node) AS i ORDER BY i",
    "CALL db.index.vector.queryNodes('near', 5, [1, 2, 1]) YIELD score RETURN round(score, 6)",
    "MATCH (s:Slot) MATCH (t:Slot {at: s.at}) RETURN toString(t.at) AS at ORDER BY at",
]


def prepare(cluster: Cluster) -> None:
    cluster.ask("options", nested_properties=True)
    for statement in SCHEMA:
        cluster.ask("write", statement)


def write(cluster: Cluster, random: Random, *, is_release: bool = False) -> None:
    """Write each type of value, singly or in bulk, and change earlier ones."""
    # Release 0.9.0 fails on a zone that it lacks, and on updates of local mean time.
    days = DAYS[:-1] if is_release else DAYS
    knows_zone = not is_release and cluster.running[cluster.leader()].call("knows", NEW_ZONE)
    zones = (*ZONES, NEW_ZONE) if knows_zone else ZONES
    for value in VALUES:
        for statement in (CREATE, random.choice(CHANGES)):
            cluster.ask(
                "write",
                f"CYPHER 25 {statement.replace('VALUE', value)}",
                at=f"{random.choice(days)}T0{random.randrange(4)}:00[{random.choice(zones)}]",
                count=random.choice((1, 1, 3, 40)),
                number=random.randrange(1_000),
                text=" ".join(random.sample(WORDS, 3)),
                bytes=random.randbytes(4),
            )


def agreed_state(cluster: Cluster, *, may_rebuild: bool = False) -> dict[str, Any]:
    """Check that the servers have equal graphs and answers, and indexes that equal a scan."""
    cluster.leader()
    cluster.pass_time(1)
    first, *others = states = [cluster.running[n].call("state", SEARCHES) for n in SERVERS]
    for state in states:
        assert not state.pop("rebuilt") or may_rebuild, "an index had to be built again"
    differences = {key for other in others for key in first if other[key] != first[key]}
    assert not differences, f"the servers differ in {differences}"
    assert all(first["answers"]) and not first["health"] and not first["unmigrated"], first
    return first


def run(cluster: Cluster, installations: list[str], seed: int, rounds: int) -> None:
    """Open each directory under each installation, and let each installation lead."""
    random = Random(seed)
    before = None
    for shift in SERVERS:
        for server in SERVERS:
            cluster.start(server, installations[(server + shift) % 3])
        if before is None:
            print(*(process.versions for process in cluster.running.values()), sep="\n")
            prepare(cluster)
        else:
            assert agreed_state(cluster) == before, "the graph has changed by being opened"
        for turn in range(rounds):
            cluster.lead(SERVERS[(shift + turn) % 3])
            write(cluster, random)
        before = agreed_state(cluster)
        print(f"seed {seed}, placement {shift}: all have the digest {before['digest'].hex()}")


def upgrade(cluster: Cluster, released: str, installations: list[str], seed: int) -> None:
    """Stop all servers of release 0.9.0, and open their directories under other installations."""
    random = Random(seed)
    for server in SERVERS:
        cluster.start(server, released)
    prepare(cluster)
    for leader in SERVERS:
        cluster.lead(leader)
        write(cluster, random, is_release=True)
    cluster.pass_time(1)
    cluster.close()
    for server in SERVERS:
        cluster.start(server, installations[server - 1])
    write(cluster, random)
    before = agreed_state(cluster, may_rebuild=True)
    assert before["format"] == cluster.running[1].format
    for server in SERVERS:
        cluster.start(server, installations[server % 3])
    assert agreed_state(cluster, may_rebuild=True) == before
    print(f"seed {seed}, after the upgrade: all have the digest {before['digest'].hex()}")
