"""This module has moved to ``graph/values/regex_translation.py``."""

import sys

from rayft.graph.values import regex_translation as _moved
from rayft.graph.values.regex_translation import *  # noqa: F403

sys.modules[__name__] = _moved
