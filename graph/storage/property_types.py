"""This module has moved to ``graph/storage/base/property_types.py``."""

import sys

from rayft.graph.storage.base import property_types as _moved
from rayft.graph.storage.base.property_types import *  # noqa: F403

sys.modules[__name__] = _moved
