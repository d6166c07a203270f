"""Names in pickles of release 0.3.0."""

from rayft.actors.database.execution.engine_factory import GraphReader
