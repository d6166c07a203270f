"""This module has moved to ``graph/storage/base/distinct.py``."""

import sys

from rayft.graph.storage.base import distinct as _moved
from rayft.graph.storage.base.distinct import *  # noqa: F403

sys.modules[__name__] = _moved
