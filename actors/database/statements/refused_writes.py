"""The kinds of writes that a leader refuses when disk or memory is short, and their messages.

The leader reports the kind as the item ``refused_writes`` of SHOW STORAGE INFO. ``rayft status``,
the health endpoints and the web page all show the same sentence for it.
"""

ALL = "all"
ADDING = "adding"
LARGE = "large"

_MEMORY = "memory is nearly full. Delete data, or raise --memory_limit."
_TEXTS = {
    "": "",
    ALL: "Writes are refused: disks are nearly full. Make room on them.",
    ADDING: f"Writes that add data are refused: {_MEMORY}",
    LARGE: f"Large writes that add data are refused: {_MEMORY}",
}


def refusal_text(refused: str) -> str:
    """The cause and remedy for a value of ``refused_writes``; generic for an unknown value."""
    return _TEXTS.get(refused, "Writes are refused.")
