"""This module has moved to ``graph/storage/branch.py``."""

import sys

from rayft.graph.storage import branch as _moved
from rayft.graph.storage.branch import *  # noqa: F403

sys.modules[__name__] = _moved
