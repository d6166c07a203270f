"""Lets a load die after one of its writes."""

from collections.abc import Callable
from itertools import count
from typing import Any

import pytest

from rayft.client.job_handle import JobHandle


class Killed(BaseException):
    """The process of a load has died."""


def is_killed(load: Callable[[], Any], writes: int) -> bool:
    """Run a load that dies after so many writes. Return False if it has ended before that."""
    run = JobHandle.run
    numbers = count(1)

    def dying(self: Any, text: str, parameters: dict[str, Any], name: str = "") -> Any:
        rows = run(self, text, parameters, name)
        if name and next(numbers) == writes:
            raise Killed
        return rows

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(JobHandle, "run", dying)
        try:
            load()
        except Killed:
            return True
    return False
