"""This module has moved to ``graph/storage/base/forked_dict.py``."""

import sys

from rayft.graph.storage.base import forked_dict as _moved
from rayft.graph.storage.base.forked_dict import *  # noqa: F403

sys.modules[__name__] = _moved
