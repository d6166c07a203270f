"""Nested property values. They and an index on their parts then pass through all other steps."""

from tests.servers.life.life import Life, check, step
from tests.servers.life.model import Node
from tests.servers.life.steps.data import new_text, note_state

_KEY_MIN = 10**9  # nodes with such keys have the property ``parts``, which follows from the key
_CREATE = "UNWIND $keys AS key CREATE (:Open {key: key, text: $text, parts: {all: [[key], null]}})"
_SET = "MATCH (n:Open) WHERE n.key IN $keys SET n.parts.at.key = n.key"
_SEARCH = "MATCH (n:Open) WHERE n.parts.at.key >= 0 RETURN n.parts ORDER BY n.parts.at.key"


@step(2)
def store_nested_values(life: Life) -> None:
    name, database = life.choose(life.model.databases.items())
    keys, text = [_KEY_MIN + next(life.numbers) for _ in range(3)], new_text(life)
    life.run(f"ALTER DATABASE {name} SET OPTION nestedProperties true")
    life.run("CREATE INDEX IF NOT EXISTS FOR (n:Open) ON (n.parts.at.key)", name)
    life.run(f"CALL () {{ {_CREATE} }} {_SET}", name, keys=keys, text=text)
    database.graph |= dict.fromkeys(keys, Node("Open", text, False))
    note_state(life, name)


@check
def nested_values_are_found_by_their_parts(life: Life) -> None:
    for name, (_, graph) in life.model.graphs().items():
        if keys := sorted(key for key in graph if key >= _KEY_MIN):
            expected = [[{"all": [[key], None], "at": {"key": key}}] for key in keys]
            assert life.site.run(_SEARCH, name) == expected, f"{name} has other nested values"
