"""Turns what servers have reported into the series of one scrape by Prometheus. It does no I/O.

If there are several groups, each server of the host has its own series, with the labels ``group``
and ``rayft_group``. Alerts use ``rayft_group``, because a target label of Prometheus that is called
``group`` displaces our ``group``.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any, NamedTuple

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.registry import Collector

from rayft.actors.base import metrics
from rayft.actors.base.metrics import Metric, MetricKind
from rayft.actors.base.server_notes import ANSWERING
from rayft.actors.database.health.decision import Cause, HealthProblem

_VOTERS = ("leader", "follower", "witness")  # roles in SHOW SERVERS
_GROUP_LABELS = ("group", "rayft_group")


class ServerReport(NamedTuple):
    """What a gateway has learnt from one server of its host."""

    items: Mapping[str, Any]  # the value of each item of SHOW STORAGE INFO
    raft: Sequence[int] | None  # whether it leads, and its term; None if it has not answered
    members: Iterable[Mapping[str, Any]]  # the rows of SHOW SERVERS, if it leads
    largest_databases: Iterable[Sequence[Any]]  # only those that the scraping client may see
    problems: Mapping[int, HealthProblem]  # the leader's decision
    jobs: Iterable[Mapping[str, Any]]
    replicas: Iterable[Mapping[str, Any]] = ()  # the embedded replicas, if it leads


class Scrape(Collector):
    """Collects the values of all counters and gauges for one scrape by Prometheus."""

    def __init__(self) -> None:
        self._series: dict[Metric, dict[tuple[tuple[str, str], ...], float]] = {}

    def set(self, metric: Metric, value: float, *labels: object, group: int | None = None) -> None:
        """Set one series. ``labels`` has a value for each of the metric's labels."""
        pairs = list(zip(metric.labels, map(str, labels), strict=True))
        if group is not None:
            pairs += [(label, str(group)) for label in _GROUP_LABELS]
        self._series.setdefault(metric, {})[tuple(pairs)] = float(value)

    def add_server(self, server: int, report: ServerReport, group: int | None = None) -> None:
        """Set all series of a server's report. ``group`` is None in a cluster without groups."""
        for metric, value, *labels in _server_samples(report):
            self.set(metric, value, server, *labels, group=group)
        for member in report.members:
            for metric, value, *labels in _member_samples(member, report.problems):
                self.set(metric, value, member["id"], *labels, group=group)

    def collect(self) -> Iterator[CounterMetricFamily | GaugeMetricFamily]:
        for metric, series in self._series.items():
            is_counter = metric.kind is MetricKind.COUNTER
            family_type = CounterMetricFamily if is_counter else GaugeMetricFamily
            family = family_type(metric.name, metric.description)
            for labels, value in series.items():
                family.add_sample(metric.name, dict(labels), value)
            yield family


# A metric, its value, and the values of its labels after ``server``.
_Sample = tuple[Metric, float, *tuple[str, ...]]


def _server_samples(report: ServerReport) -> Iterator[_Sample]:
    yield metrics.SERVER_UP, report.raft is not None
    for metric in metrics.declared_metrics():
        if metric.summarize:
            if report.raft is not None:
                yield metric, metric.summarize(report.items.get(metric.item, ()))
        elif metric.item in report.items and metric.labels == ("server",):
            yield metric, report.items[metric.item]
    if report.raft is None:
        return
    yield metrics.LEADER, report.raft[0]
    yield metrics.TERM, report.raft[1]
    for name, nodes, relationships in report.largest_databases:
        yield metrics.DATABASE_NODES, nodes, name
        yield metrics.DATABASE_RELATIONSHIPS, relationships, name
    for kind, expiry, is_expiring, *_ in report.items.get(metrics.CERTIFICATE_EXPIRY.item, ()):
        yield metrics.CERTIFICATE_EXPIRY, expiry, kind
        yield metrics.CERTIFICATE_EXPIRING, is_expiring, kind
    for job in report.jobs:
        yield from _job_samples(job)
    for replica in report.replicas:
        yield metrics.REPLICA_LAG_SECONDS, replica["lag_seconds"], replica["id"]
        yield metrics.REPLICA_LAG_ENTRIES, replica["lag_entries"], replica["id"]


def _job_samples(job: Mapping[str, Any]) -> Iterator[_Sample]:
    """The samples of a job. Their labels have no names, so every client may get them."""
    labels = job["kind"], job["id"]
    yield metrics.JOB_STATE, 1, *labels, job["state"]
    yield metrics.JOB_HEALTHY, job["healthy"], *labels
    yield metrics.JOB_LAG_SECONDS, job["lag_seconds"], *labels
    yield metrics.JOB_SET_ASIDE, job["set_aside"], *labels
    yield metrics.JOB_LAST_SUCCESS, _timestamp(job["last_success"]), *labels
    yield metrics.JOB_LAST_ERROR, _timestamp(job["last_error_time"]), *labels


def _timestamp(text: str | None) -> float:
    return datetime.fromisoformat(text).timestamp() if text else 0


def _member_samples(
    member: Mapping[str, Any], problems: Mapping[int, HealthProblem]
) -> Iterator[_Sample]:
    problem = problems.get(member["id"])
    its_cause = None if problem is None else problem.cause
    yield metrics.MEMBER_UP, member["health"] in ANSWERING
    yield metrics.MEMBER_VOTER, member["role"] in _VOTERS
    yield metrics.MEMBER_HUNG, member["health"] == "hung" or its_cause == Cause.BLOCKED_LINK
    for cause in Cause:
        yield metrics.MEMBER_UNHEALTHY, cause == its_cause, cause
    if member["lag"] is not None:
        yield metrics.MEMBER_LAG, member["lag"]
