"""This module has moved to ``graph/storage/reading/bulk.py``."""

import sys

from rayft.graph.storage.reading import bulk as _moved
from rayft.graph.storage.reading.bulk import *  # noqa: F403

sys.modules[__name__] = _moved
