"""This module has moved to ``graph/storage/cells/chunked.py``."""

import sys

from rayft.graph.storage.cells import chunked as _moved
from rayft.graph.storage.cells.chunked import *  # noqa: F403

sys.modules[__name__] = _moved
