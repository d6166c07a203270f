"""Ready means that queries are answered: the log has been applied."""

from typing import Any

from rayft.actors.launch import readiness
from rayft.actors.launch.readiness import Readiness, wait_until_applied


def status(applied: int, last: int, health: str = "ok") -> dict[str, Any]:
    return {"applied_index": applied, "last_index": last, "health": health}


def test_what_is_left_to_apply() -> None:
    one = Readiness()
    assert one.left({1: status(10, 500), 2: None, 3: status(0, 9, "diverged")}) == {1: 490}
    assert one.left({1: status(400, 900)}) == {1: 100}  # clients write already
    assert one.left({1: status(500, 900)}) == {}
    assert Readiness().left({1: status(0, 0)}) == {}
    cut = Readiness()
    assert cut.left({1: status(90, 120)}) == {1: 30}
    assert cut.left({1: status(100, 100)}) == {}  # a new leader had never heard of the rest


def test_the_operator_is_told_why_it_takes_long(monkeypatch: Any) -> None:
    monkeypatch.setattr(readiness, "SILENT_SECONDS", -1.0)
    applied = iter([0, 1_000, 2_000, 5_000])
    said: list[str] = []
    wait_until_applied([2], lambda _: status(next(applied), 5_000), said.append, lambda _: False)
    assert said == ["applying the log: server 2 5,000 entries to go"]
    assert next(applied, None) is None
    wait_until_applied([2], lambda _: status(0, 1), said.append, lambda _: True)  # told to stop
