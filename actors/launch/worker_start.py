"""A running Ray node of release 0.3.0 runs this file, by its path, for each new worker.

The first argument names a fork server that has the old version. The others are Ray's own command.
"""

import os
import sys

if __name__ == "__main__":
    os.execv(sys.executable, [sys.executable, *sys.argv[2:]])  # noqa: S606  # Ray's own command
