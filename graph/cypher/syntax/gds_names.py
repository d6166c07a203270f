"""The names by which the parser, servers and gateways recognise calls of ``gds``."""

from collections.abc import Iterable
from difflib import get_close_matches

GDS = "gds."
# The release of Graph Data Science (GDS) whose names, options and columns Rayft follows. Version 2
# of the GDS client needs release 2.13.
VERSION = "2.13.0"
# This name denotes both a procedure and an aggregating function.
PROJECT = "gds.graph.project"
# The lower-case prefixes of the functions that read or change the catalog.
CATALOG_FUNCTIONS = ("gds.graph.", "gds.util.nodeproperty")
# The ``detail`` of the error that a server raises if a statement in read mode changes the graph
# catalog. The statement is then sent to the leader.
CHANGES_CATALOG = "ChangesCatalog"
PROGRESS_COLUMNS = (
    "username",
    "jobId",
    "taskName",
    "progress",
    "progressBar",
    "status",
    "timeStarted",
    "elapsedTime",
)

_NAME_CHARS_MAX = 100
# Name parts from older GDS releases, each with its replacement.
_RENAMED = (("alpha.", ""), ("beta.", ""), ("graph.create", "graph.project"))


def missing_gds_name(name: str, known: Iterable[str]) -> str:
    """Build the end of the error message for an unknown ``gds`` name. It suggests a known one."""
    names = {each.lower(): each for each in known if each.startswith(GDS)}
    wanted = name[:_NAME_CHARS_MAX].lower()
    for old, new in _RENAMED:
        wanted = wanted.replace(old, new)
    nearest = get_close_matches(wanted, sorted(names), 1, 0.0)
    hint = f" The nearest name is `{names[nearest[0]]}`." if nearest else ""
    return f". Rayft implements a subset of Graph Data Science, which gds.list() shows.{hint}"
