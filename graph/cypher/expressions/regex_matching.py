"""This module has moved to ``graph/values/regex_matching.py``."""

import sys

from rayft.graph.values import regex_matching as _moved
from rayft.graph.values.regex_matching import *  # noqa: F403

sys.modules[__name__] = _moved
