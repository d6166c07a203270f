"""This module has moved to ``graph/values/references.py``."""

import sys

from rayft.graph.values import references as _moved
from rayft.graph.values.references import *  # noqa: F403

sys.modules[__name__] = _moved
