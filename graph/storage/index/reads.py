"""This module has moved to ``graph/storage/reading/indexes.py``."""

import sys

from rayft.graph.storage.reading import indexes as _moved
from rayft.graph.storage.reading.indexes import *  # noqa: F403

sys.modules[__name__] = _moved
