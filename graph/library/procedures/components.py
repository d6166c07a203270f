"""``dbms.components``, by which drivers and tools ask for the version and the edition."""

from dataclasses import replace

from rayft.graph.cypher.runtime.procedure import Procedure


def components(version: str, edition: str) -> Procedure:
    """Build ``dbms.components``, which reports a Neo4j ``version`` and ``edition`` to clients."""
    return Procedure(
        "dbms.components",
        (),
        (("name", "string"), ("versions", "list of string"), ("edition", "string")),
        lambda root, arguments: [("Neo4j Kernel", [version], edition)],
        description="The version of Neo4j whose Cypher and procedures are followed here.",
    )


def components_25(plain: Procedure) -> Procedure:
    """Build the Cypher 25 form of ``dbms.components``, which adds a row of Cypher versions.

    It is a separate procedure, because programs for Neo4j 5 expect a single row.
    """
    run = plain.run
    if run is None:  # a user's procedure has taken the name
        return replace(plain, name="@dbms.components")
    return replace(
        plain,
        name="@dbms.components",
        run=lambda root, arguments: [*run(root, arguments), ("Cypher", ["5", "25"], "")],
    )
