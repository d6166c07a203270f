"""Scripts that show every step of a request, from the gateway to the followers."""

import sys
from pathlib import Path

# The servers in one process lie there.
sys.path.insert(0, str(Path(__file__).parents[2] / "unit/actors"))
