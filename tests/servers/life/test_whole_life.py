"""A few lives. ``make life`` has many."""

import pytest

from tests.servers.life.life import STEPS
from tests.servers.life.mutations import failure_without
from tests.servers.life.running import live

pytestmark = pytest.mark.extended(needs="generated cases")


@pytest.mark.parametrize("seed", [0, *(pytest.param(n, marks=pytest.mark.slow) for n in (1, 3))])
def test_a_cluster_equals_its_model_all_its_life(seed: int) -> None:
    live(seed, 40)


def test_triggers_go_on_with_expiry_and_after_a_lost_leader() -> None:
    live(0, script=["create_triggers", "fire_triggers", "let_expire", "drop_triggers"])


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", [0, 3])
@pytest.mark.parametrize(
    "name", [name for name, (step, _) in STEPS.items() if step.__module__.endswith("troubles")]
)
def test_the_other_features_know_of_triggers(name: str, seed: int) -> None:
    live(seed, script=[name])


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "name", ["erase_beside_large_values", "audit_deletions_by_apoc", "deny_a_function"]
)
def test_a_promise_holds_in_its_corners(name: str) -> None:
    live(0, script=["create_user", "grant", name])


@pytest.mark.slow
@pytest.mark.parametrize("fix", ["damage_ends_the_server", "erasure_keeps_the_graphs"])
def test_a_life_fails_without_a_fix(fix: str) -> None:
    assert failure_without(fix)
