"""This module has moved to ``graph/storage/base/copies.py``."""

import sys

from rayft.graph.storage.base import copies as _moved
from rayft.graph.storage.base.copies import *  # noqa: F403

sys.modules[__name__] = _moved
