"""The reference of metrics: all that ``base/metrics.py`` declares."""

from rayft.actors.base.metrics import declared_metrics
from tests.project.manual.markdown import prose, table

INTRODUCTION = """# Metrics

Each server's Bolt port serves these metrics for Prometheus at `/metrics`.
[Monitoring](monitoring.md#metrics) explains the labels, and who may see what. A counter begins at 0
when its server starts. The last column names the item of `SHOW STORAGE INFO` that has the value.
A [scheduled backup](../guides/backup.md) can serve further metrics."""


def metrics_page() -> str:
    metrics = declared_metrics()
    rows = [
        (
            f"`{metric.name}`",
            metric.kind,
            ", ".join(f"`{label}`" for label in metric.labels),
            prose(metric.description),
            f"`{metric.item}`" if metric.item else "",
        )
        for metric in metrics
    ]
    header = ("metric", "type", "labels", "meaning", "item")
    sections = [INTRODUCTION, table(header, rows)]
    return "\n\n".join(sections)
