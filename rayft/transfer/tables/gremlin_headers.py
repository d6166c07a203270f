"""Headers in the Gremlin load format of Amazon Neptune: ``~id,~label,name:String,tags:String[]``.

Files of edges also have ``~from`` and ``~to``. The columns get the roles and types that those of
``neo4j-admin`` would have, and ``~id`` is kept as a property of that name.
"""

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from rayft.transfer.tables.csv_columns import ImportColumn, parse_header
from rayft.transfer.typed_text import ESCAPABLE_SEMICOLON, TextConventions

_OF_VERTICES: Final = {"~id": "~id:ID", "~label": ":LABEL"}
_OF_EDGES: Final = {"~from": ":START_ID", "~to": ":END_ID", "~label": ":TYPE"}
# A Date of Gremlin has a time, and a Byte[] is a list of numbers.
_TYPES: Final = {"date": "datetime", "byte": "long"}
_TYPED: Final = re.compile(r"(.+?)(?<!\\):(\w+)(?:\((?:single|set)\))?(\[\])?", re.IGNORECASE)


def is_gremlin_header(cells: Sequence[str | None]) -> bool:
    names = {(cell or "").strip() for cell in cells}
    return "~id" in names or names >= {"~from", "~to"}


def parse_gremlin_header(
    cells: Sequence[str | None], file: str, reading: TextConventions
) -> list[ImportColumn]:
    """Parse a Gremlin header into columns. Raises ``FileProblem`` as ``parse_header`` does."""
    texts = [(cell or "").strip() for cell in cells]
    roles = _OF_EDGES if "~from" in texts or "~to" in texts else _OF_VERTICES
    if reading.array_delimiter == ";":
        reading = replace(reading, array_delimiter=ESCAPABLE_SEMICOLON)
    return parse_header([roles.get(text) or _property(text) for text in texts], file, reading)


def _property(text: str) -> str:
    """Rewrite a property's header for ``neo4j-admin``: ``born:Date`` becomes ``born:datetime``."""
    typed = _TYPED.fullmatch(text)
    name, kind, brackets = typed.groups("") if typed else (text, "string", "")
    return name and name.replace("\\:", ":") + f":{_TYPES.get(kind.lower(), kind)}{brackets}"
