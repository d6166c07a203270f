"""This module has moved to ``graph/storage/capture/change_events.py``."""

import sys

from rayft.graph.storage.capture import change_events as _moved
from rayft.graph.storage.capture.change_events import *  # noqa: F403

sys.modules[__name__] = _moved
