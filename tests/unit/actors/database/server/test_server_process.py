"""How a server ends when it is told to."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

import pytest

from rayft.actors.database.server.server_process import ServerProcess


@pytest.mark.parametrize("hand_over", [False, True])
def test_a_server_that_is_told_to_stop_shortens_its_next_start(hand_over: bool) -> None:
    """It hands over, takes a snapshot, and only then ends the threads that do so."""
    done: list[str] = []
    server = ServerProcess(cast(Any, None))
    server._assembly = cast(
        Any,
        SimpleNamespace(
            machine_thread=SimpleNamespace(save_before_end=lambda _: done.append("snapshot")),
            close=lambda: done.append("close"),
        ),
    )
    server._loop = cast(Any, SimpleNamespace(stop=lambda: done.append("end")))
    server._hand_over = lambda: done.append("hand over")  # type: ignore[method-assign]
    server.stop(hand_over)
    assert done == ["hand over", "snapshot", "end", "close"][not hand_over :]
