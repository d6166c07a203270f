"""Records this program's embedded databases, so that ``connect()`` without arguments finds them.

A database is known by the name of its sockets' directory (``rpc/local_sockets.py``). The process
that started it keeps the name in a list. Its child processes inherit the names in an environment
variable. Ray's workers need not be its children, so they read the names from the key-value store of
Ray's head, under the id of the program's job.
"""

from __future__ import annotations

import os
from contextlib import suppress

from rayft.actors.database.rpc.ray_registry import NAMESPACE, ray_is_used

EMBEDDED_VARIABLE = "RAYFT_EMBEDDED"

_started_here: list[str] = []


def register(name: str) -> None:
    """Publish the name of an embedded database, now and whenever this process joins Ray."""
    from ray._private.worker import _post_init_hooks

    if _publish not in _post_init_hooks:
        _post_init_hooks.append(_publish)
    _started_here.append(name)
    _publish()


def unregister(name: str) -> None:
    """Withdraw a database that has been stopped."""
    _started_here.remove(name)
    with suppress(Exception):  # Ray may have ended, and raises nothing more specific
        _publish()


def embedded_names() -> list[str]:
    """Return the embedded databases of this process, or else of its parent or Ray driver."""
    if _started_here:
        return list(_started_here)
    if not _is_ray_worker():
        return os.environ.get(EMBEDDED_VARIABLE, "").split()
    from ray.experimental import internal_kv

    published: bytes = internal_kv._internal_kv_get(_job_key(), namespace=NAMESPACE) or b""
    return published.decode().split()


def _publish() -> None:
    names = " ".join(_started_here)
    os.environ.pop(EMBEDDED_VARIABLE, None)
    if names:
        os.environ[EMBEDDED_VARIABLE] = names
    # A database that a Ray task started must not be published to the whole job.
    if ray_is_used() and not _is_ray_worker():
        from ray.experimental import internal_kv

        internal_kv._internal_kv_put(_job_key(), names.encode(), namespace=NAMESPACE)


def _is_ray_worker() -> bool:
    if not ray_is_used():
        return False
    from ray._private.worker import WORKER_MODE, global_worker

    return bool(global_worker.mode == WORKER_MODE)


def _job_key() -> bytes:
    import ray

    return f"embedded-{ray.get_runtime_context().get_job_id()}".encode()
