// A small graph to try queries on: pioneers of computing, their work and where they did it.

export const EXAMPLE = `UNWIND [
  ['Ada Lovelace', 1815, 'London'], ['Charles Babbage', 1791, 'London'], ['Alan Turing', 1912, 'Manchester'],
  ['Grace Hopper', 1906, 'New York'], ['Howard Aiken', 1900, 'Cambridge'], ['John von Neumann', 1903, 'Princeton'],
  ['Kathleen Booth', 1922, 'London'], ['Konrad Zuse', 1910, 'Berlin'], ['Edsger Dijkstra', 1930, 'Eindhoven'],
  ['Barbara Liskov', 1939, 'Cambridge'], ['Leslie Lamport', 1941, 'New York'], ['Max Newman', 1897, 'Manchester']
] AS row
MERGE (city:City {name: row[2]})
CREATE (person:Person {name: row[0], born: row[1]})-[:WORKED_IN]->(city)
WITH collect(person) AS people
UNWIND [
  ['Analytical Engine', 1837, 'Machine', ['Charles Babbage', 'Ada Lovelace']], ['Note G', 1843, 'Paper', ['Ada Lovelace']],
  ['On Computable Numbers', 1936, 'Paper', ['Alan Turing']], ['Z3', 1941, 'Machine', ['Konrad Zuse']],
  ['Harvard Mark I', 1944, 'Machine', ['Howard Aiken', 'Grace Hopper', 'John von Neumann']],
  ['First Draft on the EDVAC', 1945, 'Paper', ['John von Neumann']], ['Manchester Mark 1', 1949, 'Machine', ['Max Newman', 'Alan Turing']],
  ['Assembly language', 1947, 'Idea', ['Kathleen Booth']], ['COBOL', 1959, 'Idea', ['Grace Hopper']],
  ['Shortest paths', 1959, 'Paper', ['Edsger Dijkstra']], ['Abstract data types', 1974, 'Idea', ['Barbara Liskov']],
  ['Logical clocks', 1978, 'Paper', ['Leslie Lamport']], ['Viewstamped Replication', 1988, 'Paper', ['Barbara Liskov']],
  ['Paxos', 1998, 'Paper', ['Leslie Lamport']]
] AS row
CREATE (work:Work {title: row[0], year: row[1], kind: row[2]})
WITH people, work, row
UNWIND [person IN people WHERE person.name IN row[3]] AS author
CREATE (author)-[:MADE]->(work)
WITH people, collect(DISTINCT work) AS works
UNWIND [
  ['Note G', 'Analytical Engine'], ['Harvard Mark I', 'Analytical Engine'], ['First Draft on the EDVAC', 'On Computable Numbers'],
  ['Manchester Mark 1', 'First Draft on the EDVAC'], ['Assembly language', 'First Draft on the EDVAC'], ['COBOL', 'Assembly language'],
  ['Abstract data types', 'COBOL'], ['Viewstamped Replication', 'Logical clocks'], ['Paxos', 'Logical clocks'], ['Logical clocks', 'Shortest paths']
] AS pair
WITH [w IN works WHERE w.title = pair[0]][0] AS later, [w IN works WHERE w.title = pair[1]][0] AS earlier
CREATE (later)-[:BUILDS_ON]->(earlier)`;

/** [what it shows, the query] */
export const QUERIES = [
  ["The whole graph", "MATCH (n)-[r]->(m)\nRETURN n, r, m"],
  [
    "Who made what",
    "MATCH (p:Person)-[:MADE]->(w:Work)\nRETURN p.name AS person, collect(w.title) AS works, min(w.year) AS first\nORDER BY first",
  ],
  [
    "What Paxos builds on, step by step",
    "MATCH path = (:Work {title: 'Paxos'})-[:BUILDS_ON*]->(:Work)\nRETURN path",
  ],
  [
    "How Ada Lovelace and Grace Hopper are connected",
    "MATCH path = shortestPath((:Person {name: 'Ada Lovelace'})-[*..10]-(:Person {name: 'Grace Hopper'}))\nRETURN path",
  ],
  [
    "Why a query is slow",
    "PROFILE MATCH (p:Person)-[:MADE]->(w:Work)\nWHERE w.year > 1940\nRETURN p.name, count(*) AS works\nORDER BY works DESC",
  ],
];
