"""The entries in Ray's key-value store by which programs find a database's gateways.

Each gateway writes an ``Entry`` to the key-value table of Ray's head when it starts, and again
when its certificate changes. A program reads the entries through its own Ray connection. Given the
head's address, it can also query the head directly, without joining the cluster. Whoever can read
the table can run code on every host of the cluster, so the secret in an entry grants no additional
access.
"""

import json
import os
import sys
from contextlib import closing
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

NAMESPACE = b"rayft"
PREFIX = b"gateway-"
SECONDS_MAX = 2.0


@dataclass(frozen=True, slots=True)
class Entry:
    """A gateway's address and secret, and its own certificate in PEM if it requires TLS."""

    address: str
    secret: str
    certificate: str = ""


def publish(name: str, entry: Entry) -> None:
    """Store an entry in Ray, replacing any of the same name. Call this on a Ray node."""
    from ray.experimental import internal_kv

    value = json.dumps(asdict(entry)).encode()
    internal_kv._internal_kv_put(PREFIX + name.encode(), value, overwrite=True, namespace=NAMESPACE)


def ray_is_used() -> bool:
    """Whether this program is part of a Ray cluster; Ray is not imported to find out."""
    ray: Any = sys.modules.get("ray")
    return ray is not None and bool(getattr(ray, "is_initialized", bool)())


def entries_here() -> list[Entry]:
    """Read the gateways' entries from the Ray cluster that this program is part of."""
    from ray.experimental import internal_kv

    keys = internal_kv._internal_kv_list(PREFIX, namespace=NAMESPACE)
    values = [internal_kv._internal_kv_get(key, namespace=NAMESPACE) for key in sorted(keys)]
    return [_entry(value) for value in values if value]


def entries_at(address: str) -> list[Entry]:
    """Read the gateways' entries from the Ray head at host:port.

    Raises:
        ConnectionError: the request to the head failed; the message gives the reason.
    """
    import grpc
    from ray._private.authentication import authentication_utils
    from ray._private.grpc_utils import init_grpc_channel
    from ray.core.generated import gcs_service_pb2, gcs_service_pb2_grpc

    messages: Any = gcs_service_pb2  # protobuf generates its classes at import time
    services: Any = gcs_service_pb2_grpc
    # With token authentication enabled, Ray's channel sends the token itself.
    token = "" if authentication_utils.is_token_auth_enabled() else ray_token()
    options: dict[str, Any] = {
        "timeout": SECONDS_MAX,
        "metadata": (("authorization", f"Bearer {token}"),) if token else (),
    }
    with closing(init_grpc_channel(address)) as channel:
        table = services.InternalKVGcsServiceStub(channel)
        try:
            keys_request = messages.InternalKVKeysRequest(prefix=PREFIX, namespace=NAMESPACE)
            keys = sorted(table.InternalKVKeys(keys_request, **options).results)
            values_request = messages.InternalKVMultiGetRequest(keys=keys, namespace=NAMESPACE)
            pairs = table.InternalKVMultiGet(values_request, **options).results if keys else ()
        except grpc.RpcError as error:
            raise ConnectionError(f"{error.code().name}: {error.details()}") from error
        return [_entry(one.value) for one in sorted(pairs, key=lambda one: bytes(one.key))]


def uses_tls() -> bool:
    """Whether Ray uses TLS between hosts."""
    return os.environ.get("RAY_USE_TLS", "0").lower() in ("1", "true")


def _entry(value: bytes) -> Entry:
    fields = json.loads(value)  # a later version may add fields
    return Entry(fields["address"], fields["secret"], fields.get("certificate", ""))


def ray_token() -> str:
    """Find this user's Ray authentication token as Ray does; "" if there is none in use."""
    if (os.environ.get("RAY_AUTH_MODE") or "token").lower() != "token":
        return ""  # ignore token files left by earlier clusters, which may differ between hosts
    file = os.environ.get("RAY_AUTH_TOKEN_PATH") or "~/.ray/auth_token"
    try:
        return (
            os.environ.get("RAY_AUTH_TOKEN") or Path(file).expanduser().read_text("utf-8").strip()
        )
    except OSError, RuntimeError, ValueError:
        return ""
