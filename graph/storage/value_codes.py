"""This module has moved to ``graph/storage/cells/value_codes.py``."""

import sys

from rayft.graph.storage.cells import value_codes as _moved
from rayft.graph.storage.cells.value_codes import *  # noqa: F403

sys.modules[__name__] = _moved
