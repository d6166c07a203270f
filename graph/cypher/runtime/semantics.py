"""This module has moved to ``graph/values/semantics.py``."""

import sys

from rayft.graph.values import semantics as _moved
from rayft.graph.values.semantics import *  # noqa: F403

sys.modules[__name__] = _moved
