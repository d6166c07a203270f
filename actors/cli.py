"""``python -m rayft.actors.cli``, which the boot entries and running supervisors of 0.12.0 call."""

import os
import sys

if __name__ == "__main__":
    os.execv(sys.executable, [sys.executable, "-P", "-m", "rayft", *sys.argv[1:]])  # noqa: S606
