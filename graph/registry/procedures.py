"""All procedures that a statement can call: APOC, algorithms, search, and those behind SHOW.

An engine loads this module for the first statement that needs more than a vector search.
"""

from collections.abc import Callable, Mapping

from rayft.graph.algorithms.array_procedures import ARRAY_PROCEDURES
from rayft.graph.algorithms.procedures import algorithm_procedures
from rayft.graph.cypher.analysis.base import ProcedureSignature, signature_of
from rayft.graph.cypher.functions.definition import Functions
from rayft.graph.cypher.runtime.procedure import Procedure, Procedures
from rayft.graph.cypher.syntax.clauses import LOAD_CSV
from rayft.graph.gds.procedures import gds_procedures
from rayft.graph.library.apoc.periodic import SUMMARIES
from rayft.graph.library.apoc.procedures import APOC_PROCEDURES
from rayft.graph.library.memgraph.procedures import HIDDEN, MEMGRAPH_PROCEDURES
from rayft.graph.library.procedures.branch_procedures import BRANCH_PROCEDURES
from rayft.graph.library.procedures.built_in import BUILT_IN
from rayft.graph.library.procedures.bulk_procedures import BULK_PROCEDURES
from rayft.graph.library.procedures.bulk_reads import BULK_READS
from rayft.graph.library.procedures.cdc_procedures import CHANGE_PROCEDURES
from rayft.graph.library.procedures.components import components_25
from rayft.graph.library.procedures.fulltext_procedures import FULLTEXT_PROCEDURES
from rayft.graph.library.procedures.load_procedures import LOAD_PROCEDURES
from rayft.graph.library.procedures.neo4j_4_schema import NEO4J_4_SCHEMA
from rayft.graph.library.procedures.ranked_search import RANKED_CLAUSES, RANKED_PROCEDURES
from rayft.graph.library.procedures.schema_procedures import SCHEMA_PROCEDURES
from rayft.graph.library.procedures.schema_show import SHOW_COLUMNS, show_procedures
from rayft.graph.library.procedures.source_procedures import SOURCE_PROCEDURES, SOURCE_STATEMENTS
from rayft.graph.library.procedures.tool_procedures import TOOL_PROCEDURES
from rayft.graph.library.procedures.user_functions import with_user_functions
from rayft.graph.library.procedures.vector_procedures import SEARCH_PROCEDURES, VECTOR_PROCEDURES
from rayft.graph.library.triggers.procedures import TRIGGER_PROCEDURES

# Procedures of Memgraph besides the algorithms.
_OF_MEMGRAPH = ("mg.", "periodic.", "schema.", *MEMGRAPH_PROCEDURES)


def procedure_library(
    procedures: Procedures, load: Procedure, functions: Functions, forget: Callable[[], str]
) -> tuple[Procedures, Mapping[str, ProcedureSignature]]:
    """Return all procedures, built-in and given, and their signatures, both keyed by name.

    ``forget`` empties the engine's caches. The other arguments are those of ``Engine``.
    """
    algorithms = algorithm_procedures()
    callable_ones = {
        **BUILT_IN,
        **SCHEMA_PROCEDURES,
        **NEO4J_4_SCHEMA.procedures,
        **APOC_PROCEDURES,
        **TOOL_PROCEDURES,
        **VECTOR_PROCEDURES,
        **FULLTEXT_PROCEDURES,
        **RANKED_PROCEDURES,
        **CHANGE_PROCEDURES,
        **BRANCH_PROCEDURES,
        **BULK_PROCEDURES,
        **SOURCE_PROCEDURES,
        **LOAD_PROCEDURES,
        **BULK_READS,
        **ARRAY_PROCEDURES,
        **MEMGRAPH_PROCEDURES,
        **algorithms,
        **gds_procedures(),
        "db.clearQueryCaches": Procedure(
            "db.clearQueryCaches",
            (),
            (("value", "string"),),
            lambda root, arguments: [(forget(),)],
            description="Forgets the plans of statements that this server has run.",
        ),
        **procedures,
    }
    found: dict[str, Procedure] = {
        **callable_ones,
        **show_procedures(callable_ones),
        **SEARCH_PROCEDURES,
        **RANKED_CLAUSES,
        **TRIGGER_PROCEDURES,
        **SOURCE_STATEMENTS,
        "@dbms.components": components_25(callable_ones["dbms.components"]),
        **SUMMARIES.procedures,
        **HIDDEN.procedures,
        LOAD_CSV: load,  # implements LOAD CSV: see ``procedures/load_csv.py``
    }
    found = with_user_functions(found, functions, SHOW_COLUMNS["functions"])
    signatures = {
        name: signature_of(
            name, procedure, memgraph=name in algorithms or name.startswith(_OF_MEMGRAPH)
        )
        for name, procedure in found.items()
    }
    return found, signatures
