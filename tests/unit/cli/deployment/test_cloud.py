"""Machines of a cloud: those that are missing are made, once, and found by their tags."""

from typing import Any

import pytest
from ray.autoscaler.node_provider import NodeProvider

from rayft.actors.base.errors import RayftError
from rayft.cli.deployment.cloud import worker_addresses


class Cloud(NodeProvider):
    """A provider as ``ray up`` takes it (type external); its machines outlive it, as any do."""

    machines: dict[str, dict[str, Any]] = {}  # noqa: RUF012

    def non_terminated_nodes(self, tag_filters: dict[str, str]) -> list[str]:
        wanted = tag_filters.items()
        return [n for n, machine in self.machines.items() if wanted <= machine["tags"].items()]

    def is_running(self, node_id: str) -> bool:
        return True

    def internal_ip(self, node_id: str) -> str:
        return str(self.machines[node_id]["config"]["PrivateIpAddress"])

    def create_node(self, node_config: dict[str, Any], tags: dict[str, str], count: int) -> None:
        if "PrivateIpAddress" not in node_config:
            raise ValueError("no address left")
        for _ in range(count):
            self.machines[f"i-{len(self.machines)}"] = {"config": node_config, "tags": tags}


def configuration(**addresses: str) -> dict[str, Any]:
    types: dict[str, Any] = {"server_1": {"min_workers": 0, "node_config": {}}}
    for name, address in addresses.items():
        machine = {"PrivateIpAddress": address} if address else {}
        types[name] = {"min_workers": 1, "node_config": machine}
    return {
        "cluster_name": f"test-{'-'.join(addresses.values())}",  # Ray keeps providers by name
        "provider": {"type": "external", "module": f"{__name__}.Cloud"},
        "auth": {"ssh_user": "ubuntu"},
        "head_node_type": "server_1",
        "available_node_types": types,
    }


@pytest.fixture(autouse=True)
def no_machines(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Cloud, "machines", {})


def test_missing_machines_are_made_once() -> None:
    said: list[str] = []
    two = configuration(server_2="10.0.0.12", server_3="10.0.0.13")
    assert worker_addresses(two, said.append) == ("10.0.0.12", "10.0.0.13")
    assert said == [f"starting 1 machine of type server_{n}" for n in (2, 3)]
    assert worker_addresses(two, said.append) == ("10.0.0.12", "10.0.0.13")
    assert len(Cloud.machines) == len(said) == 2


def test_a_provider_that_refuses() -> None:
    with pytest.raises(RayftError, match="external cannot start machines: no address left"):
        worker_addresses(configuration(server_2=""), lambda _: None)
