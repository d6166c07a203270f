"""Random histories of locks: holders never conflict, and everybody ends or is in a deadlock."""

from dataclasses import dataclass, field
from random import Random

import numpy as np
import pytest

from rayft.actors.database.execution.isolation.key_set import KeySet
from rayft.actors.database.execution.isolation.locks import WriteLocks
from rayft.graph.errors import GraphError
from rayft.graph.storage.writes.conflict_keys import _ATTACHED, _DELETED, opposite

pytestmark = pytest.mark.extended(needs="generated cases")

KEYS = [0, 1, 2, 3, 4, 5, _ATTACHED, _ATTACHED, _DELETED]


@dataclass(eq=False)
class Owner:
    name: str
    autocommit: bool
    statements: int = 0
    kept: set[int] = field(default_factory=set)
    wanted: set[int] = field(default_factory=set)
    waits: bool = False

    @property
    def held(self) -> set[int]:
        return self.kept if self.waits else self.kept | self.wanted

    def resume(self) -> None:
        assert self.waits
        self.waits = False

    def meets(self, keys: set[int], other: Owner) -> bool:
        competes = other is not self and not (self.autocommit and other.autocommit)
        return competes and bool(set(map(opposite, keys)) & other.held)


def waits_for_itself(owner: Owner, owners: list[Owner]) -> bool:
    reached = [owner]
    for one in reached:
        if one.meets(one.wanted, owner):
            return True
        reached += [o for o in owners if o.waits and o not in reached and one.meets(one.wanted, o)]
    return False


@pytest.mark.parametrize("seed", range(2))
def test_random_histories(seed: int) -> None:
    rng, locks, deadlocks = Random(seed), WriteLocks(), 0
    for _ in range(100):
        owners = [Owner(str(number), rng.random() < 0.2) for number in range(7)]
        while owners:
            running = [owner for owner in owners if not owner.waits]
            assert running, "all wait, and nobody was told of a deadlock"
            owner = rng.choice(owners if rng.random() < 0.03 else running)
            ends = owner.waits or rng.random() < 0.2
            if not ends:
                if not owner.autocommit and rng.random() < 0.8:  # or its statement runs again
                    owner.statements, owner.kept = owner.statements + 1, owner.held
                owner.wanted, owner.waits = set(rng.sample(KEYS, rng.randint(1, 2))), True
                keys = owner.wanted if seed % 2 or rng.random() < 0.7 else np.sort([*owner.wanted])
                is_deadlock = waits_for_itself(owner, owners)
                try:
                    if locks.acquire(owner, KeySet(keys), owner.resume):
                        owner.resume()
                except GraphError:
                    ends, deadlocks = True, deadlocks + 1
                assert ends == is_deadlock
            if ends:
                owners.remove(owner)
                locks.release(owner)
            assert not any(one.meets(one.held, other) for one in owners for other in owners)
        assert not (locks.are_used or locks.waiting)
    assert deadlocks > 10
