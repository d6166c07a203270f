"""The backlog of a trigger is a queue whose changes copy little."""

import tracemalloc
from collections import deque
from random import Random

from rayft.graph.storage.triggers import (
    NO_TRIGGERS,
    Backlog,
    Define,
    Dequeue,
    Enqueue,
    Firing,
    TriggerDefinition,
)


def test_a_backlog_is_a_queue() -> None:
    rng, backlog, model = Random(0), Backlog(), deque[Firing]()
    for step in range(3_000):
        if model and rng.random() < (0.3 if step < 1_000 else 0.7):
            assert backlog.first == model.popleft()
            backlog = backlog.without_first()
        else:
            model.append(Firing(str(step).encode()))
            backlog = backlog.with_last(model[-1])
        assert len(backlog) == len(model)
    assert backlog.size_bytes == sum(len(firing.events) for firing in model)


def test_a_change_of_a_full_backlog_does_not_copy_it() -> None:
    enqueue = Enqueue("t", Firing(b"events"))
    full = NO_TRIGGERS.changed([Define("t", TriggerDefinition("RETURN 1")), *[enqueue] * 10_000])
    tracemalloc.start()
    try:
        changed = full.changed([enqueue, Dequeue("t", 0)])
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 10_000, "a copy takes 8 bytes for each firing"
    assert NO_TRIGGERS.with_part(*changed.parts()).by_name == changed.by_name
