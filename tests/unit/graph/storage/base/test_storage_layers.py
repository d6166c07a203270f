"""A dictionary in layers is a dictionary."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rayft.graph.storage.base import layers
from rayft.graph.storage.base.layers import Layers

KEYS = st.integers(0, 30)
STEPS = st.lists(st.one_of(st.lists(KEYS, max_size=8), st.tuples(KEYS, KEYS)), max_size=30)


@given(steps=STEPS)
def test_like_a_dictionary(steps: list[list[int] | tuple[int, int]]) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(layers, "LAYER_KEYS_MAX", 5)
        patch.setattr(layers, "SLICE_KEYS", 3)
        model: dict[int, int] = {}
        found: Layers[int, int] = Layers()
        for step in steps:
            if isinstance(step, tuple):
                found[step[0]] = model[step[0]] = step[1]
            else:
                new = sorted(set(step) - model.keys())
                assert found.isdisjoint(set(new))
                assert found.isdisjoint(set(step)) is model.keys().isdisjoint(step)
                found.add_many(new, [-key for key in new])
                model.update({key: -key for key in new})
            assert len(found) == len(model)
            assert max(map(len, found._layers)) <= 8
        assert dict(found.items()) == model
        assert found.get_many(range(31)) == [model.get(key) for key in range(31)]
        assert [found.get(key) for key in range(31)] == [model.get(key) for key in range(31)]
