"""This module has moved to ``graph/storage/cells/hashes.py``."""

import sys

from rayft.graph.storage.cells import hashes as _moved
from rayft.graph.storage.cells.hashes import *  # noqa: F403

sys.modules[__name__] = _moved
