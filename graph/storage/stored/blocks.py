"""This module has moved to ``graph/storage/base/blocks.py``."""

import sys

from rayft.graph.storage.base import blocks as _moved
from rayft.graph.storage.base.blocks import *  # noqa: F403

sys.modules[__name__] = _moved
