"""A cluster's whole life, drawn from a seed and compared with a plain model. See README.md."""

import sys
from pathlib import Path

# The servers in one process lie there.
sys.path.insert(0, str(Path(__file__).parents[2] / "unit/actors"))
