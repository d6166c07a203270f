"""Every private name and setting of Ray that Rayft replaces or relies on still exists.

Replacing a name that is gone, or setting a variable that nobody reads, fails without a word.
"""

import inspect
import re
from pathlib import Path
from pkgutil import resolve_name

import pytest
import ray

from rayft.actors.database.rpc.bridge import bridge_secrets
from rayft.actors.launch import ray_node
from rayft.actors.platform import ray_patches

RAY = Path(ray.__file__).parent
SOURCES = {
    path: path.read_text("utf-8") for path in Path(ray_node.__file__).parents[1].rglob("*.py")
}

# Name -> the parameters that Rayft passes by keyword.
NAMES = {
    "ray:init": ("_node_ip_address", "_temp_dir"),
    "ray._private.authentication.authentication_utils:is_token_auth_enabled": (),
    "ray._private.grpc_utils:init_grpc_channel": (),
    "ray._private.node:Node.start_api_server": (),
    "ray._private.node:Node.start_ray_client_server": (),
    "ray._private.parameter:RayParams": ("no_monitor", "include_log_monitor"),
    "ray._private.services:start_ray_process": ("command",),
    "ray._private.utils:set_sigterm_handler": (),
    "ray._private.worker:WORKER_MODE": (),
    "ray._private.worker:_post_init_hooks": (),
    "ray._private.worker:global_worker.mode": (),
    "ray._private.worker:global_worker.threads_stopped.set": (),
    "ray._raylet:Config.initialize": (),
    "ray.autoscaler._private.providers:_get_node_provider": (),
    "ray.autoscaler._private.util:hash_launch_conf": (),
    "ray.core.generated.gcs_service_pb2:GetAllNodeInfoRequest": (),
    "ray.core.generated.gcs_service_pb2:GetClusterIdRequest": (),
    "ray.core.generated.gcs_service_pb2:InternalKVGetRequest": (),
    "ray.core.generated.gcs_service_pb2:InternalKVKeysRequest": (),
    "ray.core.generated.gcs_service_pb2:InternalKVMultiGetRequest": (),
    "ray.core.generated.gcs_service_pb2:UnregisterNodeRequest": (),
    "ray.core.generated.gcs_service_pb2_grpc:InternalKVGcsServiceStub": (),
    "ray.core.generated.gcs_service_pb2_grpc:NodeInfoGcsServiceStub": (),
    "ray.experimental.internal_kv:_internal_kv_get": ("namespace",),
    "ray.experimental.internal_kv:_internal_kv_list": ("namespace",),
    "ray.experimental.internal_kv:_internal_kv_put": ("namespace", "overwrite"),
    "ray.job_config:JobConfig": ("_client_job", "code_search_path"),
}


@pytest.mark.parametrize("name", NAMES)
def test_a_name_exists(name: str) -> None:
    found = resolve_name(name)
    for parameter in NAMES[name]:
        # ``ray.init`` takes its private options out of its keywords.
        assert re.search(rf"\b{parameter}\b", inspect.getsource(found))


def test_the_list_has_each_private_module_that_is_imported() -> None:
    listed = {name.partition(":")[0] for name in NAMES}
    for path, text in SOURCES.items():
        for module, names in re.findall(r"from (ray(?:\.\w+)*\._\S+) import (.+)", text):
            wanted = [{module, f"{module}.{name}"} for name in names.split(", ")]
            assert all(listed & either for either in wanted), (path, module)


def test_ray_reads_each_setting() -> None:
    """A variable ``RAY_lower_case`` sets a field of the configuration of Ray's programs in C++."""
    settings = set(re.findall(r'"(RAY_\w+)"', Path(ray_node.__file__).read_text("utf-8")))
    assert len(settings) > 15
    files = [RAY / "core/src/ray/gcs/gcs_server", *RAY.glob("_raylet*.so")]
    files += [
        *RAY.glob("_private/**/*.py"),
        *RAY.glob("_common/**/*.py"),
        *RAY.glob("scripts/*.py"),
    ]
    for file in files:
        content = file.read_bytes()
        settings = {name for name in settings if name.removeprefix("RAY_").encode() not in content}
    assert not settings


def test_ray_starts_a_node_with_the_words_that_are_replaced() -> None:
    source = (RAY / "_private/services.py").read_text("utf-8")
    words = [ray_patches._AGENT, ray_patches._SESSION, ray_patches._NODE, ray_patches._WORKERS]
    words += [ray_patches._ENVIRONMENTS]
    assert [word for word in words if word not in source] == []
    assert (RAY / "_private/workers/default_worker.py").exists()
    assert ray_node.TIMED_OUT in (RAY / "_private/node.py").read_text("utf-8")


def test_without_tokens_old_files_of_tokens_do_not_keep_hosts_apart(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def secrets(mode: str) -> set[bytes]:
        monkeypatch.setenv("RAY_AUTH_MODE", mode)
        found = set()
        for token in ("of one host", "of another"):
            (tmp_path / "token").write_text(token)
            found.update(bridge_secrets())
        return found

    monkeypatch.delenv("RAY_AUTH_TOKEN", raising=False)
    monkeypatch.setenv("RAY_AUTH_TOKEN_PATH", str(tmp_path / "token"))
    assert (len(secrets("token")), len(secrets("disabled"))) == (2, 1)
