"""The same statements on Rayft and on Neo4j: where do the answers differ?

values.py       a value as text, the same for both
databases.py    Rayft inside this process, or a server behind Bolt
expressions.py  random calls, operators and conversions with ordinary and odd values
bulk.py         one expression for many parameters, which Neo4j answers 30 times as fast
reads.py        random reads of a graph, and updates, with places for parameters
statements.py   random queries and updates over a small graph
queries.py      random whole queries of several clauses
patterns.py     random patterns over a graph with loops and parallel relationships
newer.py        random statements of Cypher 25
nesting.py      random queries inside and behind queries: CALL, COUNT, UNION, WHEN, NEXT
verdict.py      what two answers differ in, and which differences are meant (``differences.tsv``)
report.py       the differences of one run, counted and shown
scripts.py      files of statements that build on each other, on two running servers
memory.py       Neo4j's answers in a file, for the next run
recorded.jsonl  Neo4j's answers to some statements: ``test_recorded.py`` needs no Neo4j
"""
