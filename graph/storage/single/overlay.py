"""This module has moved to ``graph/storage/overlay.py``."""

import sys

from rayft.graph.storage import overlay as _moved
from rayft.graph.storage.overlay import *  # noqa: F403

sys.modules[__name__] = _moved
