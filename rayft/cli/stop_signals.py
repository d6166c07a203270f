"""Reliably stops a long-running command at SIGINT or SIGTERM.

``run_until_stopped`` raises ``KeyboardInterrupt`` in the work, and repeats that every few seconds
until the work has ended.

A single one is not enough, because Python ignores it in a finalizer. The Neo4j driver
cleans up on the connection whose message was cut off, so it can raise another error instead, or
wait for ever. A service manager sends its signal only once, so the command repeats it.
"""

import signal
import threading
from collections.abc import Callable

# The minimum time that interrupted work gets for its cleanup before the signal is repeated.
REPEAT_SECONDS = 3.0
_SIGNALS = (signal.SIGINT, signal.SIGTERM)


def run_until_stopped(work: Callable[[], None]) -> bool:
    """Call ``work`` in the main thread, and return whether a signal has stopped it.

    Afterwards both signals raise a plain ``KeyboardInterrupt``, unless they were ignored.
    """
    received = 0  # the number of the last signal
    working = True
    ended = threading.Event()
    heard = [one for one in _SIGNALS if signal.getsignal(one) is not signal.SIG_IGN]

    def interrupt(number: int, _frame: object) -> None:
        nonlocal received
        received = number
        if working:
            raise KeyboardInterrupt

    def repeat(thread: int) -> None:
        overdue = 0
        while not ended.wait(REPEAT_SECONDS):
            if overdue:
                signal.pthread_kill(thread, overdue)
            overdue = received

    repeater = threading.Thread(target=repeat, args=(threading.get_ident(),), daemon=True)
    repeater.start()
    try:
        for number in heard:
            signal.signal(number, interrupt)
        work()
    except KeyboardInterrupt:
        return True
    except Exception:
        if not received:
            raise
    finally:
        working = False
        ended.set()
        repeater.join()
        for number in heard:
            signal.signal(number, signal.default_int_handler)
    return bool(received)
