"""Runs ``rayft`` as a child process that ends when its parent does.

``rayft.connect(directory=...)`` starts its embedded servers in this way::

    python -m rayft.cli.child PARENT_PROCESS_ID FLAG...

The child polls its parent's process id, which changes when the parent exits. That works however the
parent ended, and whichever of its threads had started the child.
"""

import os
import signal
import sys
import threading
import time

from rayft.cli.main import main

POLL_SECONDS = 0.2


def _end_with(parent: int) -> None:
    while os.getppid() == parent:
        time.sleep(POLL_SECONDS)
    os.kill(os.getpid(), signal.SIGTERM)


if __name__ == "__main__":
    threading.Thread(target=_end_with, args=(int(sys.argv[1]),), daemon=True).start()
    main(sys.argv[2:])
