"""The registry of all ``gds`` procedures, including those for feature discovery."""

from collections.abc import Mapping
from functools import lru_cache, partial

from rayft.graph.algorithms.catalogue import Runner, run_here
from rayft.graph.cypher.functions.registry import descriptions
from rayft.graph.cypher.runtime.procedure import Call, Procedure
from rayft.graph.cypher.syntax.gds_names import GDS, PROGRESS_COLUMNS, VERSION
from rayft.graph.gds.catalog_procedures import CATALOG_PROCEDURES
from rayft.graph.gds.content_procedures import CONTENT_PROCEDURES
from rayft.graph.gds.declaring import Rows, procedure
from rayft.graph.gds.modes import mode_procedures
from rayft.graph.library.procedures.schema_show import signature
from rayft.graph.library.procedures.tool_procedures import of_gateways

_ARROW = {"running": False, "enabled": False, "listenAddress": "", "batchSize": 0}
_SYSTEM = {"gdsVersion": VERSION, "gdsEdition": "Unlicensed"}

_ABOUT_THE_SERVER = (
    procedure(
        "gds.version",
        "The version of GDS that is followed here.",
        lambda call: [{"gdsVersion": VERSION}],
        {},
        {"gdsVersion": "string"},
    ),
    procedure(
        "gds.debug.arrow",
        "Says that there is no Arrow Flight server, so that clients use Bolt.",
        lambda call: [_ARROW | {"abortionTimeout": 0, "versions": []}],
        {},
        {"running": "boolean", "enabled": "boolean", "listenAddress": "string"}
        | {"batchSize": "integer", "abortionTimeout": "integer", "versions": "list of string"},
    ),
    procedure(
        "gds.debug.sysInfo",
        "The version and the edition of GDS for which clients are to take this server.",
        lambda call: [{"key": key, "value": value} for key, value in _SYSTEM.items()],
        {},
        {"key": "string", "value": "any"},
    ),
    of_gateways(
        "gds.listProgress",
        (("jobId", "string"), ("showCompleted", "boolean")),
        tuple((column, "string") for column in PROGRESS_COLUMNS),
        "The algorithms and projections that run on any server, with their progress.",
        defaults=("", False),
    ),
)


@lru_cache(maxsize=4)
def gds_procedures(runner: Runner = run_here) -> Mapping[str, Procedure]:
    """All ``gds`` procedures, keyed by name. ``runner`` runs the jobs of algorithms."""
    found: dict[str, Procedure] = {}
    listing = procedure(
        "gds.list",
        "The procedures and functions of gds whose names contain a text.",
        partial(_list, found),
        {"name": "string"},
        dict.fromkeys(("name", "description", "signature", "type"), "string"),
        ("",),
    )
    others = (*CATALOG_PROCEDURES, *CONTENT_PROCEDURES, *_ABOUT_THE_SERVER, listing)
    found.update({each.name: each for each in (*mode_procedures(runner), *others)})
    return found


def _list(procedures: Mapping[str, Procedure], call: Call, text: str) -> Rows:
    rows = [(p.name, p.description, signature(p), "procedure") for p in procedures.values()]
    rows += [(f.name, f.text, f.signature, "function") for f in descriptions()]
    for row in sorted(rows):
        if row[0].startswith(GDS) and text.lower() in row[0].lower():
            yield dict(zip(("name", "description", "signature", "type"), row, strict=True))
