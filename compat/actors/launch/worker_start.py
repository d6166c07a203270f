"""A Ray node of release 0.2.0 runs this file for each worker.

Its first argument names an agent that would fork the old version. The others are Ray's own command.
"""

import os
import sys

if __name__ == "__main__":
    os.execv(sys.executable, [sys.executable, *sys.argv[2:]])  # noqa: S606  # Ray's own command
