"""This module has moved to ``graph/storage/base/sorting.py``."""

import sys

from rayft.graph.storage.base import sorting as _moved
from rayft.graph.storage.base.sorting import *  # noqa: F403

sys.modules[__name__] = _moved
