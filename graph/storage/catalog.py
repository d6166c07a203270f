"""This module has moved to ``graph/storage/base/catalog.py``."""

import sys

from rayft.graph.storage.base import catalog as _moved
from rayft.graph.storage.base.catalog import *  # noqa: F403

sys.modules[__name__] = _moved
