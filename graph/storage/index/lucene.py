"""This module has moved to ``graph/storage/search/lucene.py``."""

import sys

from rayft.graph.storage.search import lucene as _moved
from rayft.graph.storage.search.lucene import *  # noqa: F403

sys.modules[__name__] = _moved
