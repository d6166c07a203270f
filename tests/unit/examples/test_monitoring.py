"""The dashboard and the alert rules of ``examples/`` ask for metrics that gateways have."""

import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from rayft.actors.base.metrics import MetricKind, declared_metrics
from rayft.actors.database.gateway.connections.request_times import SECONDS

pytestmark = pytest.mark.extended(needs="other programs")

EXAMPLES = Path(__file__).parents[3] / "examples"
_METRIC = re.compile(r"\brayft_(?!group\b)\w+")


def questions(name: str) -> list[str]:
    text = (EXAMPLES / name).read_text()
    if name.endswith(".json"):
        panels = json.loads(text)["panels"]
        return [target["expr"] for panel in panels for target in panel["targets"]]
    return [rule["expr"] for group in yaml.safe_load(text)["groups"] for rule in group["rules"]]


@pytest.mark.parametrize("name", ["grafana.json", "alerts.yaml"])
def test_each_metric_exists(name: str) -> None:
    known = set()
    for metric in declared_metrics():
        if metric.kind is MetricKind.HISTOGRAM:
            known |= {f"{metric.name}_{suffix}" for suffix in ("bucket", "count", "sum")}
        else:
            known.add(metric.name)
    asked = {metric for question in questions(name) for metric in _METRIC.findall(question)}
    assert len(asked) > 5
    assert asked <= known


def cluster(job: str, members: str, *, leads: bool = True, term: str = "1x30") -> dict[str, str]:
    """Series with their values, one a minute. A member is a V(oter) or R(eplica), small if down."""
    first = f'{{job="{job}", instance="1", server="1"}}'
    series = {f"rayft_server_up{first}": "1x30", f"rayft_term{first}": term}
    series[f"rayft_leader{first}"] = f"{leads:d}x30"
    for server, kind in enumerate(members if leads else "", 1):
        labels = f'{{job="{job}", instance="1", server="{server}"}}'
        series[f"rayft_member_up{labels}"] = f"{kind.isupper():d}x30"
        series[f"rayft_member_voter{labels}"] = f"{kind in 'Vv':d}x30"
    return series


def gauges(job: str, **values: str) -> dict[str, str]:
    return {f'rayft_{name}{{job="{job}", server="1"}}': series for name, series in values.items()}


def in_group(group: int, series: dict[str, str]) -> dict[str, str]:
    """The series of one group, from a target that has a label ``group`` of its own."""
    labels = f'{{group="production", exported_group="{group}", rayft_group="{group}", '
    return {name.replace("{", labels): values for name, values in series.items()}


def unhealthy(job, cause):
    return {f'rayft_member_unhealthy{{job="{job}", server="2", cause="{cause}"}}': "1x30"}


def of_job(job, metric, *values, kind="backup"):
    """A job's series on as many servers as there are values."""
    labels = f'job="{job}", kind="{kind}", id="x"'
    return {f'rayft_job_{metric}{{{labels}, server="{n}"}}': one for n, one in enumerate(values)}


def requests(job, outcome, per_minute, seconds=0.1):
    """The histogram of statements that all have one outcome, and take the same time."""
    name = "rayft_bolt_request_seconds"
    labels = f'job="{job}", instance="{seconds}", request="Run", outcome="{outcome}"'
    series = {f"{name}_count{{{labels}}}": f"0+{per_minute}x30"}
    for bound in (*SECONDS, "+Inf"):
        counted = per_minute if seconds <= float(bound) else 0
        series[f'{name}_bucket{{{labels}, le="{bound}"}}'] = f"0+{counted}x30"
    return series


SECRETS = {
    **gauges("expiring", secret_problems="1x30"),
    **gauges("unusable", secret_problems="1x30"),
    **gauges("well", secret_problems="0x30"),
    'rayft_certificate_expiring{job="expiring", server="1", certificate="host"}': "1x30",
    'rayft_certificate_expiring{job="unusable", server="1", certificate="host"}': "0x30",
}
HUNG = {'rayft_member_hung{job="a", instance="1", server="3"}': "1x30"}
GONE = dict.fromkeys(cluster("a", "VVV"), "1x3 stale")
# Alert, series, and the jobs for which it fires after twenty minutes.
CASES = [
    (
        "RayftCannotLoseAnotherServer",
        in_group(0, cluster("a", "VVV")) | in_group(1, cluster("a", "VVv")),
        ["a"],
    ),
    (
        "RayftGroupHasNoLeader",
        in_group(0, gauges("a", group_has_leader="1x30") | gauges("b", group_has_leader="1x30"))
        | in_group(1, gauges("a", group_has_leader="0x30")),
        ["a"],
    ),
    ("RayftGroupHasNoLeader", in_group(1, gauges("a", group_has_leader="1x19 0")), ["a"]),
    ("RayftCannotLoseAnotherServer", cluster("a", "VVV"), []),
    ("RayftCannotLoseAnotherServer", cluster("a", "VVv"), ["a"]),
    ("RayftCannotLoseAnotherServer", cluster("a", "VVvRRR"), ["a"]),
    ("RayftCannotLoseAnotherServer", cluster("a", "VVVrr"), []),
    ("RayftCannotLoseAnotherServer", cluster("a", "VRR"), []),
    ("RayftCannotLoseAnotherServer", cluster("a", "VVVVv"), []),
    ("RayftCannotLoseAnotherServer", cluster("a", "VVv") | cluster("b", "VVVVV"), ["a"]),
    ("RayftCannotLoseAnotherServer", cluster("a", "VVV") | HUNG, ["a"]),
    ("RayftServerHung", HUNG | gauges("b", member_hung="0x30"), ["a"]),
    ("RayftServerSlow", unhealthy("a", "slow_disk") | unhealthy("b", "hung_disk"), ["a"]),
    ("RayftHasNoLeader", cluster("a", "VVV"), []),
    ("RayftHasNoLeader", cluster("a", "VVV", leads=False) | cluster("b", "VVV"), ["a"]),
    ("RayftHasNoLeader", GONE | cluster("b", "VVV"), ["a"]),
    (
        "RayftRefusesWrites",
        gauges("a", writes_refused="1x30") | gauges("b", writes_refused="0x30"),
        ["a"],
    ),
    (
        "RayftMemoryFillsUp",
        gauges("a", data_memory_bytes="65x30", memory_limit_bytes="100x30")
        | gauges("b", data_memory_bytes="65x30", memory_limit_bytes="200x30"),
        ["a"],
    ),
    (
        "RayftStopsQueriesForMemory",
        gauges("a", transactions_stopped_for_memory_total="0+1x30")
        | gauges("b", transactions_stopped_for_memory_total="7x30"),
        ["a"],
    ),
    (
        "RayftQueriesWait",
        gauges("a", waiting_queries="19x30") | gauges("b", waiting_queries="2x30"),
        ["a"],
    ),
    (
        "RayftServerIsOverloaded",
        gauges("a", overloaded_seconds="0+60x30") | gauges("b", overloaded_seconds="0x30"),
        ["a"],
    ),
    (
        "RayftRequestsTimeOut",
        requests("a", "Success", 600)
        | requests("a", "TimedOut", 12)
        | requests("rarely", "Success", 600)
        | requests("rarely", "TimedOut", 1)
        | requests("mistakes", "ClientError", 600),
        ["a"],
    ),
    (
        "RayftRequestsAreSlow",
        requests("a", "Success", 600)
        | requests("a", "Success", 12, seconds=2)
        | requests("rarely", "Success", 600)
        | requests("rarely", "Success", 1, seconds=20)
        | requests("idle", "Success", 2, seconds=20),
        ["a"],
    ),
    ("RayftCertificateExpires", SECRETS, ["expiring"]),
    ("RayftSecretsNeedAttention", SECRETS, ["unusable"]),
    ("RayftWorkIsStuck", gauges("a", stuck="0x10 1x20") | gauges("b", stuck="0x30"), ["a"]),
    (
        "RayftJobIsNotWorking",
        of_job("a", "healthy", "1x10 0x7 stale", "1x10 0x20")
        | of_job("lagging server", "healthy", "0x30", "1x30")
        | of_job("just now", "healthy", "1x17 0x10")
        | of_job("forgotten", "healthy", "0x15 stale")
        | of_job("standby", "healthy", "0x30", kind="standby"),
        ["a"],
    ),
    (
        "RayftRowsAreSetAside",
        of_job("a", "set_aside", "3x30") | of_job("b", "set_aside", "0x15 3x10"),
        ["a"],
    ),
    ("RayftHasNoLeader", {}, [""]),
    ("RayftManyElections", cluster("a", "VVV") | cluster("b", "VVV", term="90x30"), []),
    (
        "RayftManyElections",
        cluster("a", "VVV", term="1+1x30") | cluster("b", "VVV", term="90x30"),
        ["a"],
    ),
]


def promtool_case(alert: str, series: dict[str, str], jobs: list[str]) -> dict[str, Any]:
    firing = f'group by (job) (ALERTS{{alertname="{alert}", alertstate="firing"}})'
    expected = [{"labels": f'{{job="{job}"}}' if job else "{}", "value": 1} for job in jobs]
    return {
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        "promql_expr_test": [{"expr": firing, "eval_time": "20m", "exp_samples": expected}],
    }


@pytest.mark.skipif(shutil.which("promtool") is None, reason="needs promtool, of Prometheus")
def test_alerts_fire_for_the_cluster_in_trouble_and_for_no_other(tmp_path: Path) -> None:
    tests = [promtool_case(*case) for case in CASES]
    file = tmp_path / "tests.yaml"
    file.write_text(yaml.safe_dump({"rule_files": [str(EXAMPLES / "alerts.yaml")], "tests": tests}))
    command = ["promtool", "test", "rules", str(file)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr
