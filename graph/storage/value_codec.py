"""This module has moved to ``graph/storage/base/value_codec.py``."""

import sys

from rayft.graph.storage.base import value_codec as _moved
from rayft.graph.storage.base.value_codec import *  # noqa: F403

sys.modules[__name__] = _moved
