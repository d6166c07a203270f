"""This module has moved to ``graph/storage/base/layers.py``."""

import sys

from rayft.graph.storage.base import layers as _moved
from rayft.graph.storage.base.layers import *  # noqa: F403

sys.modules[__name__] = _moved
