"""Time to live. Its schedule and its indexes then pass through all other steps."""

import time

from tests.servers.life.life import Life, step
from tests.servers.life.model import LABELS, Node
from tests.servers.life.steps.data import new_text, note_state

_CREATE = (
    "CREATE (a:$($label) {key: $keys[0], text: $text})-[:LINK {ttl: 10 ^ 12 + 1}]->(a), "
    "(b:$($label) {key: $keys[1]})-[:LINK {ttl: (timestamp() + 86400000) * 1000}]->(b) "
    "WITH b UNWIND range(1, $count) AS i CREATE (:TTL {ttl: 10 ^ 12 + i})-[:TIE]->(b)"
)
_EXPIRED = "RETURN COUNT { (:TTL) } + COUNT { ()-[{ttl: 10 ^ 12 + 1}]->() }"
_PATIENCE_SECONDS = 60


@step(2)
def let_expire(life: Life) -> None:
    site, (name, (_, graph)) = life.site, life.choose(life.model.graphs().items())
    label, text, keys = life.choose(LABELS), new_text(life), [next(life.numbers) for _ in "ab"]
    life.run("ENABLE TTL EVERY '1s'", name)
    life.run(_CREATE, name, label=label, text=text, keys=keys, count=life.choose((3, 1_500)))
    if len(site.running) == 3 and life.rng.random() < 0.5:
        site.kill(site.leader())
        site.skip(1.5)
    deadline = time.monotonic() + _PATIENCE_SECONDS  # schedules follow the time of day
    while site.run(_EXPIRED, name) != [[0]]:
        assert time.monotonic() < deadline, "what has expired is not deleted"
        site.skip(0.25)
    graph |= {keys[0]: Node(label, text, False), keys[1]: Node(label, None, True)}
    note_state(life, name)
    if command := life.choose(("", "", "STOP TTL", "DISABLE TTL")):
        life.run(command, name)
