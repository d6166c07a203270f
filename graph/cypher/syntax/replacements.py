"""Suggested replacements for unsupported functions and procedures of Memgraph, APOC and Kuzu."""

import re
from typing import Final

CAST: Final = "convert with toInteger(x), toFloat(x), toString(x), toBoolean(x) or date(x)"
ENUMS: Final = "there are no enums, so store the value as a string"
FILES: Final = (
    "statements read files with LOAD CSV. For other formats, run rayft import FILE, or pass the "
    "rows as a parameter to UNWIND $rows AS row"
)

# Maps a regular expression that matches lower-case names to the advice for those names.
_TABLE: Final = {
    # Memgraph and APOC
    "toenum": ENUMS,
    "propertysize": "SHOW STORAGE INFO tells the size of a database",
    "gethopscounter": "write PROFILE before a query to see how many rows each step makes",
    r"mg\.(load|\w+_module_files?|transformations|kafka|pulsar).*": (
        "there are no query modules. Register a Python function with db.register(function)"
    ),
    r"(import_util|json_util|xml_module|csv_utils)\..+|apoc\.(load|import)\..+": FILES,
    r"migrate\..+": "rayft import reads another database by its URL",
    r"export_util\..+|apoc\.export\..+": "write files with rayft export FILE",
    r"text_search\.fuzzy_phrase_search\w*": "text_search.search has the option fuzzy_distance",
    r"refactor\.(extract|delete|merge|normalize)_\w+": "call the procedure of apoc.refactor",
    r"convert_c\.to_tree": "call apoc.convert.toTree(paths)",
    "derive": "write project(path) for a subgraph, or gds.graph.project(name, source, target)",
    r"katz_centrality\w*\..+": "algo.pageRank also ranks nodes by the paths that lead to them",
    r"node2vec\w*\..+": "algo.fastRP makes embeddings of nodes",
    r"embeddings\..+": "compute embeddings in your program, and pass them as parameters",
    r"graph_analyzer\..+": "call apoc.meta.stats() for counts, and algo.wcc() for components",
    # Kuzu
    "cast|to_(u?int\\d+|float|double|string|bool|date)|string": CAST,
    "label": "write labels(n)[0] for a node, and type(r) for a relationship",
    "rels": "write relationships(path)",
    "list_(extract|element)": "write list[index], which counts from 0",
    "list_contains|list_has": "write value IN list",
    "list_(concat|cat|append)|concat": "join with +",
    "list_(transform|filter)": "write [x IN list WHERE condition | value]",
    "regexp_(full_)?match(es)?": "write text =~ pattern, which must match the whole text",
    "array_cosine_similarity": "write gds.similarity.cosine(a, b)",
    "show_tables|table_info|show_connection": (
        "there are no tables. Call db.labels(), db.relationshipTypes() or "
        "db.schema.nodeTypeProperties()"
    ),
    "(create|drop)_(fts|vector)_index": (
        "write CREATE FULLTEXT INDEX, CREATE VECTOR INDEX or DROP INDEX"
    ),
    "query_fts_index": "call db.index.fulltext.queryNodes(index, query)",
    "query_vector_index": "call db.index.vector.queryNodes(index, k, vector)",
    "project_graph": "call gds.graph.project(name, labels, types)",
}


def replacement(name: str) -> str:
    """Return advice to append to the error for an unknown function or procedure, or "" if none."""
    name = name.lower()
    return next((f": {text}" for names, text in _TABLE.items() if re.fullmatch(names, name)), "")
