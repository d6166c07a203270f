"""Promises that must hold in every corner: an erasure's memory, APOC's audits, and denials."""

import json

import pytest
from neo4j.exceptions import ClientError

from rayft.actors.database.server.repair import erasure
from rayft.graph.storage.cells import stored_values
from tests.servers.life.life import Life, step
from tests.servers.life.steps.data import new_text

# The limits are made small, so that a megabyte of texts stands for a graph beyond the memory limit.
_PAGE_BYTES = 50_000
_TEXTS, _TEXT_BYTES = 300, 4_000

_AUDIT = """
CREATE (:Audit {
    labels: [n IN coalesce($removedLabels.Account, []) | n.text],
    nodeValues: [change IN coalesce($removedNodeProperties.text, []) | change.old],
    relationshipValues: [change IN coalesce($removedRelationshipProperties.text, []) | change.old],
    relationships: [r IN $deletedRelationships | apoc.convert.toJson(r)]
})
"""
_SHOWS = (
    "SHOW CURRENT USER YIELD user RETURN apoc.text.join([user], '')",
    "SHOW DATABASES WHERE apoc.text.join([name], '') = 'neo4j'",
    "SHOW TRANSACTIONS YIELD username ORDER BY apoc.text.join([username], '')",
)


@step(0.2)
def erase_beside_large_values(life: Life) -> None:
    """A server writes only the pages with deleted values anew, and holds one at a time."""
    site, text, blocks, put = life.site, "x" * _TEXT_BYTES, {}, erasure.PurgedGraphs.put

    def counted(purged: erasure.PurgedGraphs, name: bytes, data: bytes) -> None:
        blocks.setdefault(purged.series, []).append(len(data))
        put(purged, name, data)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(erasure, "ARCHIVE_SECONDS", 0.0)
        patch.setattr(stored_values, "PAGE_BYTES", _PAGE_BYTES)
        patch.setattr(erasure.PurgedGraphs, "put", counted)
        life.run("CREATE DATABASE letters")
        fill = f"UNWIND range(0, {_TEXTS}) AS i CREATE ({{text: $text + i}})"
        life.run(fill, "letters", text=text)
        life.run("MATCH (n {text: $text + 7}) DELETE n", "letters", text=text)
        with site.hurrying():
            life.run("ERASE DELETED DATA FROM letters")
    written = max(map(sum, blocks.values()))
    assert _TEXT_BYTES < written < 3 * _PAGE_BYTES, f"a server has written {written} bytes"
    kept = "MATCH (n) WHERE n.text STARTS WITH $text RETURN count(DISTINCT n.text)"
    assert life.run(kept, "letters", text=text) == [[_TEXTS]]
    life.run("DROP DATABASE letters")


@step(0.3)
def audit_deletions_by_apoc(life: Life) -> None:
    """A deletion removes all labels and properties, as audits for Neo4j expect."""
    site, node, relationship = life.site, new_text(life), new_text(life)
    phase = life.choose(("before", "afterAsync"))
    life.run("CREATE DATABASE bank")
    life.run("CREATE (:Account {text: $a})-[:PAID {text: $b}]->()", "bank", a=node, b=relationship)
    install = "CALL apoc.trigger.install('bank', 'audit', $audit, {phase: $phase})"
    life.run(install, audit=_AUDIT, phase=phase)
    life.run("MATCH (a:Account) DETACH DELETE a", "bank")
    site.until(lambda: site.run("MATCH (a:Audit) RETURN 1", "bank"), "the audit record")
    ((audit,),) = life.run("MATCH (a:Audit) RETURN properties(a)", "bank")
    types = [json.loads(text).get("label") for text in audit.pop("relationships")]
    expected = {"labels": [node], "nodeValues": [node], "relationshipValues": [relationship]}
    assert (audit, types) == (expected, ["PAID"]), f"the audit has {audit} and {types}"
    life.run("DROP DATABASE bank")


@step(0.5)
def deny_a_function(life: Life) -> None:
    """The denial also holds in the commands that a gateway answers by itself."""
    site, databases = life.site, life.model.databases.items()
    name, user = life.choose((name, user) for name, one in databases for user in one.readers)
    driver = site.driver_of(user, life.choose(site.running))
    denial = "DENY EXECUTE FUNCTION apoc.text.* ON DBMS"
    life.run(f"{denial} TO {user}_role")
    site.settle()
    for show in _SHOWS:
        with pytest.raises(ClientError, match=r"apoc\.text\.join"):
            driver.execute_query(show, database_=name)
    life.run(f"REVOKE {denial} FROM {user}_role")
    site.settle()
    for show in _SHOWS:
        driver.execute_query(show, database_=name)
