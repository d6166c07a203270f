"""Creates the workers' missing machines in a cloud, through Ray's node provider.

``ray up`` makes the head's machine. Ray's autoscaler would make the others, watch them, and stop
those that seem idle or unhealthy to it; here they are made once, by ``start-workers``, which runs
on the head and then treats them like any other hosts. They carry the tags that the autoscaler would
give them, so ``ray down`` finds them, and providers that keep stopped machines
(``cache_stopped_nodes``) bring back the same ones, with their disks and addresses.

Ray's launcher has no public API for its providers, so this is the one place that uses an internal
API.
"""

import copy
import time
from collections.abc import Callable, Mapping
from typing import Any

from rayft.actors.base.errors import RayftError

# The timeout for a machine to start.
MACHINE_SECONDS_MAX = 600.0
POLL_SECONDS = 1.0


def worker_addresses(config: Mapping[str, Any], report: Callable[[str], None]) -> tuple[str, ...]:
    """The internal addresses of the workers in ``config`` (``min_workers`` of each type).

    Args:
        config: the cluster configuration that ``ray up`` has copied to the head.
        report: prints a line for the operator.

    Raises:
        RayftError: the provider refuses, or a machine does not start.
    """
    try:
        provider = _provider(config)
        nodes = [n for name in _types(config) for n in _nodes(provider, config, name, report)]
        return tuple(_address(provider, node) for node in nodes)
    except RayftError:
        raise
    except Exception as error:  # each cloud has errors of its own
        raise RayftError(
            f"the provider {config['provider']['type']} cannot start machines: {error}"
        ) from error


def _provider(config: Mapping[str, Any]) -> Any:
    from ray.autoscaler._private.providers import _get_node_provider

    return _get_node_provider(config["provider"], config["cluster_name"])


def _types(config: Mapping[str, Any]) -> list[str]:
    """The names of the node types for which the configuration asks for at least one worker."""
    types = config["available_node_types"]
    return [name for name, wanted in types.items() if wanted.get("min_workers", 0) > 0]


def _nodes(
    provider: Any, config: Mapping[str, Any], name: str, report: Callable[[str], None]
) -> list[str]:
    """Create any missing workers of the node type ``name``, and return the ids of all of them."""
    from ray.autoscaler import tags
    from ray.autoscaler._private.util import hash_launch_conf

    wanted = config["available_node_types"][name]
    kind = {
        tags.TAG_RAY_NODE_KIND: tags.NODE_KIND_WORKER,
        tags.TAG_RAY_USER_NODE_TYPE: name,
    }
    missing = int(wanted["min_workers"]) - len(provider.non_terminated_nodes(kind))
    if missing > 0:
        report(f"starting {missing} machine{'s' if missing > 1 else ''} of type {name}")
        machine = copy.deepcopy(dict(wanted["node_config"]))
        launch_hash = hash_launch_conf(machine, config["auth"])  # type: ignore[no-untyped-call]
        marks = {
            **kind,
            tags.TAG_RAY_NODE_NAME: f"ray-{config['cluster_name']}-worker",
            tags.TAG_RAY_NODE_STATUS: tags.STATUS_UP_TO_DATE,
            tags.TAG_RAY_LAUNCH_CONFIG: launch_hash,
        }
        provider.create_node(machine, marks, missing)
    return list(provider.non_terminated_nodes(kind))


def _address(provider: Any, node: str) -> str:
    deadline = time.monotonic() + MACHINE_SECONDS_MAX
    while time.monotonic() < deadline:
        provider.non_terminated_nodes({})  # refresh the provider's cached list of nodes
        address = provider.internal_ip(node) if provider.is_running(node) else None
        if address:
            return str(address)
        time.sleep(POLL_SECONDS)
    raise RayftError(f"machine {node} is still not running after {MACHINE_SECONDS_MAX:.0f} s")
