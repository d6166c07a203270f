"""The dashboard and the alert rules of ``examples/`` ask for metrics that gateways have."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
import yaml

from rayft.actors.gateway.metrics import Metrics

EXAMPLES = Path(__file__).parents[2] / "examples"
_METRIC = re.compile(r"\brayft_\w+")


def questions(name: str) -> list[str]:
    text = (EXAMPLES / name).read_text()
    if name.endswith(".json"):
        panels = json.loads(text)["panels"]
        return [target["expr"] for panel in panels for target in panel["targets"]]
    return [rule["expr"] for group in yaml.safe_load(text)["groups"] for rule in group["rules"]]


@pytest.mark.parametrize("name", ["grafana.json", "alerts.yaml"])
def test_each_metric_exists(name: str) -> None:
    metrics = Metrics(None)  # type: ignore[arg-type]
    metrics.requests.answered("Run", "Success", 0.1)
    known = {sample.name for one in metrics._registry.collect() for sample in one.samples}
    known |= {one.name for one in metrics._registry.collect()}
    asked = {metric for question in questions(name) for metric in _METRIC.findall(question)}
    assert len(asked) > 5
    assert asked <= known
