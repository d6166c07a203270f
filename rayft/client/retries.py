"""Retries work after transient errors, such as a write conflict or the loss of the leader.

Transaction functions (``execute_write``), imports and reads of arrays share this loop, which waits
with exponential backoff and jitter.
"""

import random
import time
from collections.abc import Callable, Iterator
from operator import attrgetter

from rayft.client.errors import QueryError

RETRY_SECONDS_MAX = 30.0  # how long a transaction is retried after retryable errors


def retried[T](
    attempt: Callable[[], T],
    seconds: float = RETRY_SECONDS_MAX,
    is_transient: Callable[[QueryError], bool] = attrgetter("retryable"),
) -> T:
    """Call ``attempt`` until it returns, for up to ``seconds``.

    A ``QueryError`` is raised at once unless ``is_transient`` returns true for it.
    """
    pauses = retry_pauses(time.monotonic() + seconds)
    while True:
        try:
            return attempt()
        except QueryError as error:
            if not is_transient(error) or (pause := next(pauses, None)) is None:
                raise
        time.sleep(pause)


def retry_pauses(deadline: float) -> Iterator[float]:
    """Yield the seconds to wait before each retry, until the deadline."""
    pause = 0.01
    while time.monotonic() + pause <= deadline:
        yield pause * random.uniform(0.5, 1.5)  # noqa: S311  # no secret
        pause = min(2 * pause, 1.0)
