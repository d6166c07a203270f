"""From documents to entities, to communities at several levels, to an answer (GraphRAG).

    python examples/graphrag.py "What did the storm damage?"
    python examples/graphrag.py --documents notes/ --level 0 "Who pays for the repairs?"

It needs a database (``rayft``, or ``--address``; a user in NEO4J_USERNAME and NEO4J_PASSWORD)
and Neo4j's driver. The steps are those of Edge et al., *From Local to Global* (2024):

1. Find the entities in each sentence. Two entities are related by the sentences that name both.
2. Find communities of entities with Leiden. Level 0 has the smallest ones.
3. Write a report for each community: its main entities, and the sentences that say most about it.
4. Map: take from each report of one level what bears on the question. Reduce: order these points.
   If no report has anything, search all sentences that name an entity (local search).

The paper asks a language model in steps 1, 3 and 4. This program needs none: an entity is a name in
capitals, and reports and answers quote the documents. To use a model, replace ``entities_in``, and
give it the printed points as context. Each run replaces the nodes that have these labels:

    (:RagSentence {text, document}) -[:MENTIONS]-> (:RagEntity {name, rank}) -[:RELATED]- ()
    (:RagEntity) -[:IN]-> (:RagCommunity {level, title}) -[:PART_OF]-> (:RagCommunity)
    (:RagCommunity) -[:REPORTS]-> (:RagSentence)
"""

import argparse
import os
import re
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import neo4j

# Written for this example; the island and its people are fiction.
DOCUMENTS = {
    "Harbour news": """The storm tore forty metres out of the North Pier, where Ines Roth moors the
        Petrel. Ines Roth and Karl Moen have fished from the Petrel for twenty years. Karl Moen says
        that the Petrel cannot land its catch until the North Pier is repaired. The Fish Market
        buys from the Petrel and from Karl Moen. Olga Brandt runs the Fish Market and the Ice House.
        The storm flooded the Ice House, and Olga Brandt lost the stock of the Fish Market. The
        Smokery of Olga Brandt depends on the Ice House. Ines Roth sells herring to the Smokery.
        The Harbour Fund pays for the repair of the North Pier and of the Ice House.""",
    "Farm news": """Edith Lund grows apples in the Long Orchard for the Cider Press. The storm
        felled a third of the trees in the Long Orchard, says Edith Lund. Tomas Falk of the Cider
        Press will buy what is left in the Long Orchard. Tomas Falk and Edith Lund share a lorry
        with Hill Farm. Runa Dahl keeps sheep at Hill Farm and makes cheese in the Old Dairy. The
        Old Dairy takes its water from Crow Spring, above Hill Farm. Runa Dahl fears that Crow
        Spring will run dry in the summer. The Cider Press and the Old Dairy sell through one shop.
        Runa Dahl asks Edith Lund for help at shearing time.""",
    "School news": """Maren Holt teaches thirty children at the Island School, with Peter Aas. The
        storm lifted the roof of the Island School, so Maren Holt teaches in the Boat Shed. Peter
        Aas collects money in the Boat Shed, which pays for a new roof on the Island School. Peter
        Aas sings in the Chapel Choir of Liv Sand. Liv Sand and the Chapel Choir prepare the Spring
        Concert. Jon Berg plays the organ for Liv Sand at the Spring Concert. Jon Berg rehearses
        with the Chapel Choir every week. The children of Maren Holt will open the Spring
        Concert.""",
    "Council minutes": """The council heard Ines Roth on the North Pier. Tomas Falk asked whether
        the Harbour Fund could lend money to farms. Olga Brandt offered fish for the lunches of the
        Island School.""",
}
# The maximum numbers of sentences that a report quotes, and of points in an answer.
REPORT_SENTENCES, POINTS = 12, 6
BATCH_ROWS = 1_000
QUESTION_WORDS = {"did", "do", "does", "how", "what", "when", "where", "which", "who", "why"}
# First words of a sentence that are no part of the name after them.
OPENING = r"^(The|An?|In|On|At|For|And|But|If|When|After|Then|Today|Yesterday)\s+"
PROJECTION = "graphrag-example"

PREPARE = (
    "MATCH (n:RagSentence|RagEntity|RagCommunity) DETACH DELETE n",
    "CREATE CONSTRAINT ragEntities IF NOT EXISTS FOR (e:RagEntity) REQUIRE e.name IS UNIQUE",
    """CREATE FULLTEXT INDEX ragSentences IF NOT EXISTS FOR (s:RagSentence) ON EACH [s.text]
       OPTIONS {indexConfig: {`fulltext.analyzer`: 'english'}}""",
)
WRITE = """
UNWIND $rows AS row
CREATE (s:RagSentence {text: row.text, document: row.document})
WITH s, row UNWIND row.entities AS name
MERGE (e:RagEntity {name: name})
CREATE (s)-[:MENTIONS]->(e)
"""
RELATE = """
MATCH (a:RagEntity)<-[:MENTIONS]-(s)-[:MENTIONS]->(b:RagEntity) WHERE a.name < b.name
WITH a, b, count(s) AS sentences ORDER BY a.name, b.name
CREATE (a)-[:RELATED {weight: sentences}]->(b)
RETURN count(*) AS relationships
"""
DROP = "CALL gds.graph.drop($graph, false) YIELD graphName RETURN graphName"
PROJECT = """
CALL gds.graph.project(
  $graph, 'RagEntity', {RELATED: {orientation: 'UNDIRECTED', properties: 'weight'}}
) YIELD nodeCount RETURN nodeCount
"""
RANK = """
CALL gds.pageRank.write($graph, {relationshipWeightProperty: 'weight', writeProperty: 'rank'})
YIELD nodePropertiesWritten RETURN nodePropertiesWritten
"""
LEIDEN = """
CALL gds.leiden.write($graph, {
  relationshipWeightProperty: 'weight', includeIntermediateCommunities: true, randomSeed: 1,
  writeProperty: 'communities'
}) YIELD modularities RETURN modularities
"""
COMMUNITIES = """
MATCH (e:RagEntity) UNWIND range(0, size(e.communities) - 1) AS level
WITH e, level ORDER BY e.rank DESC, e.name
WITH level, e.communities[level] AS number, collect(e) AS members
CREATE (c:RagCommunity {level: level, number: number, size: size(members)})
SET c.title = reduce(t = members[0].name, e IN members[1..3] | t + ', ' + e.name)
FOREACH (e IN members | CREATE (e)-[:IN]->(c))
"""
NEST = """
MATCH (part:RagCommunity)<-[:IN]-()-[:IN]->(whole:RagCommunity) WHERE whole.level = part.level + 1
WITH DISTINCT part, whole
CREATE (part)-[:PART_OF]->(whole)
"""
REPORT = """
MATCH (c:RagCommunity)<-[:IN]-(e)<-[:MENTIONS]-(s)
WITH c, s, sum(e.rank) AS weight ORDER BY weight DESC, s.text
WITH c, collect(s)[..$sentences] AS quoted
FOREACH (s IN quoted | CREATE (c)-[:REPORTS]->(s))
"""
OUTLINE = """
MATCH path = (c:RagCommunity)-[:PART_OF*0..]->(:RagCommunity {level: $top})
RETURN c.level AS level, c.title AS title, c.size AS size
ORDER BY reverse([each IN nodes(path) | each.number])
"""
# A sentence that several reports quote counts for the community with most of its entities.
ASK = """
CALL db.index.fulltext.queryNodes('ragSentences', $words) YIELD node AS s, score
MATCH (s)-[:MENTIONS]->(e)-[:IN]->(c:RagCommunity {level: $level})
WHERE $local OR EXISTS { (c)-[:REPORTS]->(s) }
WITH s, score, c, count(e) AS entities ORDER BY entities DESC, c.title
WITH s, score, collect(c)[0] AS c ORDER BY score DESC, s.text LIMIT $points
WITH c, sum(score) AS score, collect(s {.text, .document}) AS points
RETURN c.title AS title, points ORDER BY score DESC, title
"""


def entities_in(sentence: str) -> list[str]:
    """The names in a sentence: runs of capitalised words, but not its first word alone."""
    sentence = re.sub(OPENING, "the ", re.sub(r"^\W+", "", sentence))
    words = re.findall(r"\w+|[^\w\s]", sentence)
    names, run = [], []
    for place, word in enumerate([*words, "."]):
        if word[0].isupper():
            run.append(word)
            continue
        if run and place > 1 and run != ["I"]:
            names.append(" ".join(run))
        run = []
    return sorted(set(names))


def sentences(documents: dict[str, str]) -> Iterator[dict[str, Any]]:
    """Each sentence with its document and its entities."""
    for document, content in documents.items():
        for part in re.split(r"(?<=[.!?])\s+|\n\s*\n", content):
            if text := " ".join(part.split()):
                yield {"document": document, "text": text, "entities": entities_in(text)}


def read_documents(folder: Path) -> dict[str, str]:
    """The text and Markdown files below a folder, in UTF-8, UTF-16 or Windows-1252."""
    found = {}
    for path in sorted(folder.rglob("*")):
        if path.suffix.lower() in (".txt", ".md") and path.is_file():
            data = path.read_bytes()
            try:
                text = data.decode(
                    "utf-16" if data[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig"
                )
            except UnicodeDecodeError:
                text = data.decode("cp1252", "replace")
            found[str(path.relative_to(folder))] = text
    if not found:
        sys.exit(f"There are no .txt or .md files in {folder}.")
    return found


def index(driver: neo4j.Driver, documents: dict[str, str]) -> list[float]:
    """Build the graph, its communities and their reports; return the modularity of each level."""
    for statement in PREPARE:
        driver.execute_query(statement)
    rows = list(sentences(documents))
    for start in range(0, len(rows), BATCH_ROWS):
        driver.execute_query(WRITE, rows=rows[start : start + BATCH_ROWS])
    if not driver.execute_query(RELATE).records[0]["relationships"]:
        sys.exit("No sentence of the documents has two names, so there are no communities.")
    driver.execute_query(DROP, graph=PROJECTION)  # of a run that was interrupted
    driver.execute_query(PROJECT, graph=PROJECTION)
    try:
        driver.execute_query(RANK, graph=PROJECTION)
        modularities = driver.execute_query(LEIDEN, graph=PROJECTION).records[0]["modularities"]
    finally:
        driver.execute_query(DROP, graph=PROJECTION)
    driver.execute_query(COMMUNITIES)
    driver.execute_query(NEST)
    driver.execute_query(REPORT, sentences=REPORT_SENTENCES)
    return modularities


def answer(driver: neo4j.Driver, question: str, level: int) -> list[neo4j.Record]:
    """The points that bear on a question, grouped by the communities of one level."""
    # Only the words, in lower case: anything else would be read as Lucene's syntax.
    words = " ".join(w for w in re.findall(r"\w+", question.lower()) if w not in QUESTION_WORDS)
    if not words:
        return []
    ask = partial(driver.execute_query, ASK, words=words, level=level, points=POINTS)
    return ask(local=False).records or ask(local=True).records


def main() -> None:
    parser = argparse.ArgumentParser(description="Answers a question from communities of entities.")
    parser.add_argument("question")
    parser.add_argument("--documents", type=Path, help="a folder of .txt and .md files")
    parser.add_argument(
        "--level", type=int, help="0 for the smallest communities; default: largest"
    )
    parser.add_argument("--address", default="neo4j://127.0.0.1:7687")
    given = parser.parse_args()
    documents = DOCUMENTS if given.documents is None else read_documents(given.documents)
    user = os.environ.get("NEO4J_USERNAME")
    auth = (user, os.environ.get("NEO4J_PASSWORD", "")) if user else None
    with neo4j.GraphDatabase.driver(given.address, auth=auth) as driver:
        try:
            driver.verify_connectivity()
        except (neo4j.exceptions.DriverError, neo4j.exceptions.AuthError) as error:
            sys.exit(f"The database at {given.address} cannot be used: {error}")
        modularities = index(driver, documents)
        top = len(modularities) - 1
        print("Modularity by level:", ", ".join(f"{value:.3f}" for value in modularities))
        for level, title, size in driver.execute_query(OUTLINE, top=top).records:
            print(f"{'  ' * (top - level)}level {level}: {title} ({size} entities)")
        if given.level is not None and not 0 <= given.level <= top:
            sys.exit(f"There is no level {given.level}. The levels are 0 to {top}.")
        found = answer(driver, given.question, top if given.level is None else given.level)
        print(f"\n{given.question}" if found else "\nThe documents say nothing about that.")
        for title, points in found:
            print(f"  {title}")
            for point in points:
                print(f"    {point['text']} [{point['document']}]")


if __name__ == "__main__":
    main()
