"""Probes another host's RPC port, and decides whether this host can join the Ray head there.

An open port proves nothing. It may belong to a node manager, or to a head that has other versions,
another token, or no memory of this host.
"""

import json
import platform
import socket
from contextlib import closing
from dataclasses import dataclass
from enum import Enum
from typing import Any

from rayft.actors.base.addresses import write_host_port

CONNECT_SECONDS_MAX = 1.0
ANSWER_SECONDS_MAX = 5.0
_NAMESPACE = b"rayft"
_PORT_KEY = b"head-port"


class NoHead(Enum):
    """The reasons why a probe finds no Ray head. Each value completes "server N's host ..."."""

    SILENT = "does not answer as Ray's head"
    TOKEN = "refuses this host's token"  # noqa: S105  # not a secret
    HANDSHAKE = "accepts no connection with this host's settings and certificates for TLS"


@dataclass(frozen=True, slots=True)
class HeadAnswer:
    """The facts that a Ray head has reported about its cluster."""

    cluster: str  # the id, which lasts as long as the head's tables
    versions: str  # as ``own_versions`` writes them
    nodes: frozenset[str] = frozenset()  # the ids of the nodes that it considers alive
    port: int = 0  # the port for nodes (``port_relay.py``); 0 if that is the host's RPC port


def obstacle(answer: HeadAnswer | NoHead, versions: str, node_id: str = "") -> str:
    """Why a host with these versions cannot use a head, or "". ``node_id`` is its running node."""
    if isinstance(answer, NoHead):
        return answer.value
    if answer.versions != versions:
        return f"has {answer.versions}, and this host {versions}"
    if node_id and node_id not in answer.nodes:
        return "runs a Ray cluster that does not know this host"
    return ""


def own_versions() -> str:
    """The versions that must be equal on all nodes of a Ray cluster."""
    import ray

    return _versions(ray.__version__, platform.python_version())


def _versions(ray: str, python: str) -> str:
    return f"Ray {ray} with Python {python}"


def is_listening(host: str, port: int) -> bool:
    """Whether a TCP port accepts connections."""
    try:
        with socket.create_connection((host, port), timeout=CONNECT_SECONDS_MAX):
            return True
    except OSError:
        return False


def probe_head(address: str, port: int) -> HeadAnswer | NoHead:
    """Ask the head at an IP address, with this process's token and certificates."""
    if not is_listening(address, port):
        return NoHead.SILENT
    import grpc
    from ray._private.grpc_utils import init_grpc_channel

    options = [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)]
    try:
        with closing(init_grpc_channel(write_host_port(address, port), options)) as channel:
            return _ask(channel)
    except grpc.RpcError as error:
        if error.code() == grpc.StatusCode.UNAUTHENTICATED:
            return NoHead.TOKEN
        if error.code() == grpc.StatusCode.UNAVAILABLE and is_listening(address, port):
            return NoHead.HANDSHAKE
        return NoHead.SILENT
    except OSError:  # a certificate's file cannot be read
        return NoHead.HANDSHAKE
    except ValueError, KeyError, TypeError:  # a starting head has not stored its versions yet
        return NoHead.SILENT


def publish_port(port: int) -> None:
    """Have the head of this process's Ray cluster tell probes its own port."""
    from ray.experimental import internal_kv

    internal_kv._internal_kv_put(_PORT_KEY, b"%d" % port, overwrite=True, namespace=_NAMESPACE)


def _ask(channel: Any) -> HeadAnswer:
    from ray.core.generated import gcs_service_pb2, gcs_service_pb2_grpc

    messages: Any = gcs_service_pb2  # protobuf generates its classes at import time
    services: Any = gcs_service_pb2_grpc
    values = services.InternalKVGcsServiceStub(channel)
    key = messages.InternalKVGetRequest(key=b"CLUSTER_METADATA", namespace=b"cluster")
    metadata = json.loads(values.InternalKVGet(key, timeout=ANSWER_SECONDS_MAX).value)
    table = services.NodeInfoGcsServiceStub(channel)
    cluster = table.GetClusterId(messages.GetClusterIdRequest(), timeout=ANSWER_SECONDS_MAX)
    living = messages.GetAllNodeInfoRequest(state_filter="ALIVE")
    nodes = table.GetAllNodeInfo(living, timeout=ANSWER_SECONDS_MAX).node_info_list
    key = messages.InternalKVGetRequest(key=_PORT_KEY, namespace=_NAMESPACE)
    port = values.InternalKVGet(key, timeout=ANSWER_SECONDS_MAX).value
    return HeadAnswer(
        cluster.cluster_id.hex(),
        _versions(metadata["ray_version"], metadata["python_version"]),
        frozenset(node.node_id.hex() for node in nodes),
        int(port or 0),
    )
