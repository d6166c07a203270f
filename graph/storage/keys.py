"""This module has moved to ``graph/storage/base/keys.py``."""

import sys

from rayft.graph.storage.base import keys as _moved
from rayft.graph.storage.base.keys import *  # noqa: F403

sys.modules[__name__] = _moved
