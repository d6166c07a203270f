"""Memgraph's commands about the database of a connection.

::

    USE DATABASE name
    SHOW CURRENT DATABASE
"""

from typing import Final

from rayft.graph.cypher.parser.commands.reader import Form
from rayft.graph.cypher.syntax.commands import ShowCurrentDatabase, UseDatabase

CURRENT_DATABASE_FORMS: Final = (
    Form("USE DATABASE", lambda reader: UseDatabase(reader.dashed_name()), "USE DATABASE name"),
    Form("SHOW CURRENT DATABASE", lambda _: ShowCurrentDatabase()),
)
