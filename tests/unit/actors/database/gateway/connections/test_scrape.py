"""Each declared metric is reported and exported, and the released series stay as they are."""

from collections import Counter

from bolt_cluster import BoltCluster
from prometheus_client import CollectorRegistry, generate_latest

from rayft.actors.base import metrics
from rayft.actors.base.metrics import MetricKind, declared_metrics
from rayft.actors.database.gateway.connections.metrics import Metrics
from rayft.actors.database.gateway.connections.scrape import Scrape, ServerReport

# The series that 0.9.0 exports for each numeric item, without the prefix ``rayft_``.
RELEASED_ITEMS = {
    "vertex_count": "nodes",
    "edge_count": "relationships",
    "database_count": "databases",
    "stopped_database_count": "databases_stopped",
    "memory_usage": "memory_bytes",
    "disk_usage": "disk_bytes",
    "memory_limit": "memory_limit_bytes",
    "data_memory": "data_memory_bytes",
    "query_memory": "query_memory_bytes",
    "transactions_stopped_for_memory": "transactions_stopped_for_memory_total",
    "long_queries": "long_queries",
    "waiting_queries": "waiting_queries",
    "waiting_writes": "waiting_writes",
    "overloaded_seconds": "overloaded_seconds",
    "trigger_backlog": "trigger_backlog",
    "trigger_failures": "trigger_failures_total",
    "stuck": "stuck",
    "sync_seconds": "sync_seconds",
    "sync_wait_seconds": "sync_wait_seconds",
    "loop_delay_seconds": "loop_delay_seconds",
    "majority_round_trip_seconds": "majority_round_trip_seconds",
    "replication_wait_seconds": "replication_wait_seconds",
    "readers": "readers",
    "reader_memory": "reader_memory_bytes",
    "reader_queries": "reader_queries",
    "queries_run_by_readers": "queries_run_by_readers_total",
    "standby_healthy": "standby_healthy",
    "standby_databases_behind": "standby_databases_behind",
    "standby_lag_seconds": "standby_lag_seconds",
    "ttl_nodes_deleted": "ttl_nodes_deleted_total",
    "ttl_relationships_deleted": "ttl_relationships_deleted_total",
    "ttl_failures": "ttl_failures_total",
    "ttl_databases_expiring": "ttl_databases_expiring",
    "readers_lost": "readers_lost_total",
}
MEMBER = {"id": 2, "role": "follower", "health": "up", "lag": 3}
JOB = {
    "kind": "backup",
    "id": "a",
    "state": "running",
    "healthy": True,
    "lag_seconds": 4.0,
    "set_aside": 5,
    "last_success": "1970-01-01T00:01:00+00:00",
    "last_error_time": "",
}


def exposition(report: ServerReport, group: int | None = None) -> list[str]:
    scrape = Scrape()
    scrape.add_server(1, report, group)
    registry = CollectorRegistry()
    registry.register(scrape)
    return generate_latest(registry).decode().splitlines()


def with_items(items: dict[str, object]) -> ServerReport:
    return ServerReport(items, (True, 7), (), (), {}, ())


def test_names_are_unique_and_only_those_of_counters_end_in_total() -> None:
    names = [one.name for one in declared_metrics()]
    assert [name for name, count in Counter(names).items() if count > 1] == []
    assert [name for name in names if not name.startswith("rayft_")] == []
    counters = {one.name for one in declared_metrics() if one.kind is MetricKind.COUNTER}
    assert counters == {name for name in names if name.endswith("_total")}


def test_a_released_item_has_its_released_name() -> None:
    values = {item: number for number, item in enumerate(RELEASED_ITEMS)}
    lines = exposition(with_items(values))
    for item, name in RELEASED_ITEMS.items():
        assert f'rayft_{name}{{server="1"}} {values[item]}.0' in lines


def test_a_cumulative_item_is_a_counter() -> None:
    lines = exposition(with_items({"trigger_failures": 2}), group=3)
    assert "# TYPE rayft_trigger_failures_total counter" in lines
    assert 'rayft_trigger_failures_total{group="3",rayft_group="3",server="1"} 2.0' in lines


def test_a_server_of_another_release_may_lack_items_and_have_further_ones() -> None:
    lines = exposition(with_items({"of_a_later_release": 1, "vertex_count": 9}))
    assert {line for line in lines if not line.startswith("#")} == {
        'rayft_server_up{server="1"} 1.0',
        'rayft_server_ailing{server="1"} 0.0',
        'rayft_leader{server="1"} 1.0',
        'rayft_term{server="1"} 7.0',
        'rayft_nodes{server="1"} 9.0',
        'rayft_writes_refused{server="1"} 0.0',
        'rayft_secret_problems{server="1"} 0.0',
        'rayft_secret_transitions{server="1"} 0.0',
    }


def test_a_server_that_does_not_answer_is_only_down() -> None:
    lines = exposition(ServerReport({}, None, (), (), {}, ()))
    samples = [line for line in lines if not line.startswith("#")]
    assert samples == ['rayft_server_up{server="1"} 0.0']


def test_each_metric_of_a_server_is_computed_from_its_report() -> None:
    items = {one.item: ["text"] if one.summarize else 1 for one in declared_metrics()}
    items[metrics.CERTIFICATE_EXPIRY.item] = [["bolt", 60, False]]
    del items[""]
    replica = {"id": "a", "lag_seconds": 0.5, "lag_entries": 2}
    report = ServerReport(items, (True, 7), [MEMBER], [["shop", 8, 9]], {}, [JOB], [replica])
    lines = exposition(report)
    exported = {line.partition("{")[0] for line in lines}
    expected = {one.name for one in declared_metrics() if "server" in one.labels}
    assert expected - exported == set()
    assert {
        'rayft_member_lag{server="2"} 3.0',
        'rayft_database_nodes{database="shop",server="1"} 8.0',
        'rayft_database_relationships{database="shop",server="1"} 9.0',
        'rayft_job_state{id="a",kind="backup",server="1",state="running"} 1.0',
        'rayft_job_last_success_timestamp_seconds{id="a",kind="backup",server="1"} 60.0',
        'rayft_job_last_error_timestamp_seconds{id="a",kind="backup",server="1"} 0.0',
    } <= set(lines)


def test_a_server_reports_each_declared_item() -> None:
    with BoltCluster() as site:
        leader = site.leader()
        text = site.wait(Metrics(site.routers[leader]).text())
        measured = dict(site.cluster.servers[leader].assembly.health.storage_items())
    absent = {
        metric
        for metric in declared_metrics()
        if metric.item and metric.item not in measured and f"\n{metric.name}{{" not in text
    }
    # Only these need something that this cluster lacks: a login, a source, or TLS.
    assert absent == {
        metrics.DATABASE_NODES,
        metrics.DATABASE_RELATIONSHIPS,
        metrics.STANDBY_HEALTHY,
        metrics.STANDBY_DATABASES_BEHIND,
        metrics.STANDBY_LAG_SECONDS,
        metrics.CERTIFICATE_EXPIRY,
        metrics.CERTIFICATE_EXPIRING,
    }
