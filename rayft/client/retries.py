"""Repeats work after errors that pass, such as a conflict or the loss of the leader."""

import random
import time
from collections.abc import Callable, Iterator
from operator import attrgetter

from rayft.client.errors import QueryError

RETRY_SECONDS_MAX = 30.0  # how long a transaction is retried after retryable errors


def retried[T](
    attempt: Callable[[], T],
    seconds: float = RETRY_SECONDS_MAX,
    may_pass: Callable[[QueryError], bool] = attrgetter("retryable"),
) -> T:
    """Call ``attempt`` until it returns, for up to ``seconds``, while its errors ``may_pass``."""
    pauses = retry_pauses(time.monotonic() + seconds)
    while True:
        try:
            return attempt()
        except QueryError as error:
            if not may_pass(error) or (pause := next(pauses, None)) is None:
                raise
        time.sleep(pause)


def retry_pauses(deadline: float) -> Iterator[float]:
    """Seconds to wait before each new attempt: exponential backoff with jitter."""
    pause = 0.01
    while time.monotonic() + pause <= deadline:
        yield pause * random.uniform(0.5, 1.5)  # noqa: S311  # no secret
        pause = min(2 * pause, 1.0)
