"""Computes the distributions and scaled scores that GDS procedures report about a result.

The distributions summarize centrality scores, community sizes and similarities. This module also
parses the option ``scaler``.
"""

from collections.abc import Callable, Mapping
from typing import Any

import numpy as np

from rayft.graph.gds.configuration import option, read_configuration, refusal
from rayft.graph.gds.projection_format import Array

_UPPER = {"p50": 0.5, "p75": 0.75, "p90": 0.9, "p95": 0.95, "p99": 0.99}
_LOWER = {"p1": 0.01, "p5": 0.05, "p10": 0.1, "p25": 0.25}


def _distribution(values: Array, fractions: Mapping[str, float]) -> dict[str, Any]:
    """Compute the minimum, maximum, mean and nearest-rank percentiles; zeros for empty input."""
    ordered = np.sort(values) if len(values) else np.zeros(1, dtype=values.dtype)
    ranks = {name: int(np.ceil(part * len(ordered))) - 1 for name, part in fractions.items()}
    places = {"min": 0, "max": -1, **ranks}
    return {"mean": float(ordered.mean())} | {k: ordered.item(at) for k, at in places.items()}


def centrality_distribution(values: Array) -> dict[str, Any]:
    """The distribution of scores, or of degrees."""
    return _distribution(values, _UPPER | {"p999": 0.999})


def size_distribution(sizes: Array) -> dict[str, Any]:
    """The distribution of the sizes of communities."""
    return _distribution(sizes, _LOWER | _UPPER | {"p999": 0.999})


def similarity_distribution(values: Array) -> dict[str, Any]:
    """The distribution of the similarities of pairs."""
    deviation = float(values.std()) if len(values) else 0.0
    return _distribution(values, _LOWER | _UPPER | {"p100": 1.0}) | {"stdDev": deviation}


def _divided(values: Array, divisor: Any) -> Array:
    return values / float(divisor) if divisor else np.zeros(len(values))


_SCALERS: Mapping[str, Callable[[Array], Array]] = {
    "NONE": lambda x: x,
    "MINMAX": lambda x: _divided(x - x.min(), np.ptp(x)),
    "MAX": lambda x: _divided(x, np.abs(x).max()),
    "MEAN": lambda x: _divided(x - x.mean(), np.ptp(x)),
    "LOG": np.log,
    "STDSCORE": lambda x: _divided(x - x.mean(), x.std()),
    "CENTER": lambda x: x - x.mean(),
    "L1NORM": lambda x: _divided(x, np.abs(x).sum()),
    "L2NORM": lambda x: _divided(x, np.sqrt(x @ x)),
}
_SCALER = (option("type", "string"), option("offset", "float", 0.0))


def scaler_of(given: Any) -> Callable[[Array], Array]:
    """Parse the option ``scaler`` (a name or a map) into a function. Raises ``GraphError``."""
    named = {"type": given} if isinstance(given, str) else given
    settings = read_configuration("the option `scaler`", _SCALER, named, ("type",))
    name = settings["type"].upper()
    if name not in _SCALERS:
        raise refusal(f"`scaler` must be one of {', '.join(_SCALERS)}, not '{settings['type']}'.")

    def scaled(scores: Array) -> Array:
        if not len(scores):
            return scores
        with np.errstate(divide="ignore", invalid="ignore"):
            return _SCALERS[name](scores + settings["offset"] if name == "LOG" else scores)

    return scaled
