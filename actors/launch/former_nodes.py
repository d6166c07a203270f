"""Unregisters this host's earlier Ray nodes, which Ray's head still considers alive.

The head never times nodes out (``ray_node.py``), so it still lists the node of a host that lost
power. A restarting head sends each listed node, by address, the actors that it should keep. A
rebooted host has the same address, so its new node would receive the dead node's empty list, and
would kill its servers. To prevent that, earlier nodes are unregistered before a new one starts.

Ray has no API for that. We make the gRPC call by which a stopping node unregisters itself, on
behalf of the dead node.
"""

from __future__ import annotations

from contextlib import closing
from typing import Any

from rayft.actors.base.errors import RayftError

__all__ = ["sign_off_former_nodes"]

SECONDS_MAX = 10.0


def sign_off_former_nodes(head: str, host: str, port: int) -> None:
    """Unregister any Ray node at ``host``:``port`` from the Ray head at the address ``head``.

    To be called before a node starts there.

    Raises:
        RayftError: the head does not answer, or has another token.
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
                if place != (host, port) or node.state != node.ALIVE:
                    continue
                end = {"reason": "EXPECTED_TERMINATION", "reason_message": "its host starts anew"}
                request = messages.UnregisterNodeRequest(node_id=node.node_id, node_death_info=end)
                table.UnregisterNode(request, timeout=SECONDS_MAX)
        except grpc.RpcError as error:
            if error.code() == grpc.StatusCode.UNAUTHENTICATED:
                raise RayftError(
                    f"Ray's head at {head} refuses this host's token. Copy ~/.ray/auth_token "
                    "from the first server's host, and start this one again."
                ) from error
            reason = f"{error.code().name}: {error.details()}"
            raise RayftError(
                f"Ray's head at {head} does not answer ({reason}). Check the first server's "
                "host, and start this one again."
            ) from error
