"""This module has moved to ``graph/storage/reading/single.py``."""

import sys

from rayft.graph.storage.reading import single as _moved
from rayft.graph.storage.reading.single import *  # noqa: F403

sys.modules[__name__] = _moved
