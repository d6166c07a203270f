"""This module has moved to ``graph/storage/search/fulltext.py``."""

import sys

from rayft.graph.storage.search import fulltext as _moved
from rayft.graph.storage.search.fulltext import *  # noqa: F403

sys.modules[__name__] = _moved
