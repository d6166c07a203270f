"""A poller with a thread of its own, for tests of channels that have no server loop."""

import threading
from functools import cache

from rayft.actors.database.rpc.poller import Poller


@cache
def running_poller() -> Poller:
    poller = Poller()

    def receive_all() -> None:
        while True:
            for receive in poller.wait(60):
                receive()

    threading.Thread(target=receive_all, name="poller", daemon=True).start()
    return poller
