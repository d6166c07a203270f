"""This module has moved to ``graph/storage/capture/change_capture.py``."""

import sys

from rayft.graph.storage.capture import change_capture as _moved
from rayft.graph.storage.capture.change_capture import *  # noqa: F403

sys.modules[__name__] = _moved
