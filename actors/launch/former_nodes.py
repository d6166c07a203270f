"""Unregisters this host's earlier Ray nodes, which Ray's head still considers alive.

The head never times nodes out (``ray_node.py``), so it still lists the node of a host that lost
power, and would place tasks there. A restarting head also sends each listed node, by address, the
actors that it should keep. A new node with the same port would receive the dead node's empty list,
and would kill its servers. So earlier nodes are unregistered before a new one starts.

Ray has no API for that. We make the gRPC call by which a stopping node unregisters itself, on
behalf of the dead node.
"""

from contextlib import closing
from typing import Any

from rayft.actors.base.addresses import write_host_port
from rayft.actors.base.errors import RayftError

SECONDS_MAX = 10.0


def node_name(host: str, port: int) -> str:
    """The name of every Ray node of the server with this address and RPC port."""
    return write_host_port(host, port)


def sign_off_former_nodes(head: str, host: str, port: int) -> None:
    """Unregister the nodes of the server at ``host``:``port`` from the Ray head at ``head``.

    To be called before a node starts there.

    Raises:
        RayftError: the head does not answer.
    """
    import grpc
    from ray._private.grpc_utils import init_grpc_channel
    from ray.core.generated import gcs_service_pb2, gcs_service_pb2_grpc

    messages: Any = gcs_service_pb2  # protobuf generates its classes at import time
    services: Any = gcs_service_pb2_grpc
    with closing(init_grpc_channel(head)) as channel:
        table = services.NodeInfoGcsServiceStub(channel)
        try:
            known = table.GetAllNodeInfo(messages.GetAllNodeInfoRequest(), timeout=SECONDS_MAX)
            for node in known.node_info_list:
                place = node.node_manager_address, node.node_manager_port
                is_ours = place == (host, port) or node.node_name == node_name(host, port)
                if not is_ours or node.state != node.ALIVE:
                    continue
                end = {"reason": "EXPECTED_TERMINATION", "reason_message": "its host starts anew"}
                request = messages.UnregisterNodeRequest(node_id=node.node_id, node_death_info=end)
                table.UnregisterNode(request, timeout=SECONDS_MAX)
        except grpc.RpcError as error:
            reason = f"{error.code().name}: {error.details()}"
            raise RayftError(f"Ray's head at {head} does not answer ({reason})") from error
