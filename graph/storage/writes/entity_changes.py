"""This module has moved to ``graph/storage/entity_changes.py``."""

import sys

from rayft.graph.storage import entity_changes as _moved
from rayft.graph.storage.entity_changes import *  # noqa: F403

sys.modules[__name__] = _moved
