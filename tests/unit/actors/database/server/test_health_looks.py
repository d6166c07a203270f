"""When a server looks at its group's health."""

from random import Random

import pytest

from rayft.actors.database.health.thresholds import THRESHOLDS
from rayft.actors.database.server.health_monitor import HealthMonitor, MonitorPorts, MonitorSettings
from rayft.actors.raft.config import CoreConfig
from rayft.actors.raft.core import RaftCore
from rayft.actors.raft.ready import Restored


def next_look(now_ms):
    core = RaftCore(CoreConfig(1, (1, 2, 3)), Restored(), Random(1), now_ms)
    monitor = HealthMonitor(core, MonitorSettings(), MonitorPorts())
    monitor.turn(now_ms, {})
    return monitor.due_ms


@pytest.mark.parametrize("late_ms", [3, 40, 120])
def test_the_servers_of_a_host_look_together(late_ms):
    due_ms = next_look(7_000)
    assert next_look(due_ms + late_ms) == next_look(due_ms)


def test_a_very_late_look_is_not_followed_by_another_at_once():
    now_ms = next_look(7_000) - 1
    assert next_look(now_ms) - now_ms >= THRESHOLDS.look_ms


def test_a_threshold_of_four_looks_is_reached_although_the_first_was_a_little_late():
    now_ms = first_ms = next_look(7_000) + 5
    for _ in range(4):
        now_ms = next_look(now_ms)
    assert now_ms - first_ms >= 4 * THRESHOLDS.look_ms
