"""This module has moved to ``graph/storage/base/spare_memory.py``."""

import sys

from rayft.graph.storage.base import spare_memory as _moved
from rayft.graph.storage.base.spare_memory import *  # noqa: F403

sys.modules[__name__] = _moved
