"""This module has moved to ``graph/storage/search/nearest.py``."""

import sys

from rayft.graph.storage.search import nearest as _moved
from rayft.graph.storage.search.nearest import *  # noqa: F403

sys.modules[__name__] = _moved
