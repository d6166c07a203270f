"""The life of one pod on its node: volumes, containers, probes, restarts, and its reports."""

import base64
import subprocess
import threading
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from rayft.actors.base.addresses import write_host_port
from tests.system.kubernetes import specification, volumes
from tests.system.kubernetes.control_plane import ControlPlane
from tests.system.kubernetes.podman import LIMITS, PODMAN, has_image

_STEP_SECONDS = 0.5
_PROJECTION_SECONDS = 3  # a kubelet takes up to a minute
_BACKOFF_SECONDS_MAX = 40  # a kubelet's is five minutes
_CONTAINER_SECONDS_MAX = 7200  # it ends even if the tests were killed
_HOSTS_BYTES = 16384
# By the version of cgroups: the file that counts kills for memory, and the one with the peak.
_MEMORY_FILES = (
    ("memory/memory.oom_control", "memory/memory.max_usage_in_bytes"),
    ("memory.events", "memory.peak"),
)


@dataclass
class _Probe:
    """The state of one probe of one run of a container."""

    spec: Any
    port: int
    due_at: float = 0.0
    failures: int = 0
    has_passed: bool = False

    @property
    def has_failed(self) -> bool:
        return self.failures >= self.spec["failureThreshold"]

    def run_if_due(self, netns: str, address: str) -> None:
        if time.monotonic() < self.due_at:
            return
        self.due_at = time.monotonic() + self.spec["periodSeconds"]
        get = self.spec["httpGet"]
        url = f"{get['scheme'].lower()}://{write_host_port(address, self.port)}{get['path']}"
        # A kubelet checks no certificate either.
        curl = ["curl", "--fail", "--insecure", "--noproxy", "*", url]
        curl += ["--max-time", str(self.spec["timeoutSeconds"])]
        if subprocess.run(["ip", "netns", "exec", netns, *curl], capture_output=True).returncode:
            self.failures += 1
        else:
            self.failures = 0
            self.has_passed = True


class Pod:
    """One pod, by its unique id. ``run`` returns when the pod has ended."""

    def __init__(self, plane: ControlPlane, pod: Any, folder: Path, netns: str, address: str):
        specification.check(pod)
        self.name = pod["metadata"]["name"]
        self.address = address
        self.first_address = address  # probes and names lead here; with two families it is IPv6
        self.folder = folder  # it has the output of each container, as NAME.log
        self.ending = threading.Event()  # the kubelet sets it
        self.grace_seconds = pod["spec"]["terminationGracePeriodSeconds"]  # a deletion may differ
        self.restarts = 0
        self.is_in_hook = False  # whether its preStop hook runs
        self.memory_kills = 0
        self.memory_peak = 0
        self._plane = plane
        self._pod = pod
        self._spec = pod["spec"]
        self._netns = netns
        self._api = f"/api/v1/namespaces/{pod['metadata']['namespace']}"
        self._reported: object = None
        self._projected_at = 0.0
        self._group = self._spec["securityContext"].get("fsGroup", 0)
        (folder / "volumes").mkdir(parents=True)
        (folder / "hosts").touch()
        # An unknown name must fail for good, and not for lack of a name server.
        (folder / "nsswitch.conf").write_text("hosts: files\n")

    def container(self, name: str) -> str:
        """Podman's name for one of the pod's containers."""
        return f"{self._pod['metadata']['uid']}-{name}"

    def set_names(self, names: list[tuple[str, str]], domain: str) -> None:
        """Let the pod resolve these names, each with an address, and what its search path gives."""
        namespace = self._pod["metadata"]["namespace"]
        lines = ["127.0.0.1 localhost", f"{self.first_address} {self.name}"]
        for name, address in names:
            endings = ("", f".{domain}", f".svc.{domain}", f".{namespace}.svc.{domain}")
            lines.append(" ".join([address, *(name.removesuffix(one) for one in endings)]))
        with (self.folder / "hosts").open("r+") as file:  # no reader finds it empty
            file.write("\n".join([*lines, ""]).ljust(_HOSTS_BYTES, "\n"))

    def run(self) -> None:
        self._report("Pending", is_ready=False)
        (server,) = self._spec["containers"]
        while not (self._mount() or self.ending.wait(_STEP_SECONDS)):
            continue
        for container in self._spec.get("initContainers", ()):
            while not self.ending.is_set() and self._run_container(container, "Pending") != 0:
                self._back_off()
        while not self.ending.is_set():
            self._run_container(server, "Running")
            self._back_off()
        self._report("Succeeded", is_ready=False)

    def delete(self) -> None:
        uid = self._pod["metadata"]["uid"]
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}}
        self._plane.request("DELETE", f"{self._api}/pods/{self.name}", options)

    def _back_off(self) -> None:
        if not self.ending.is_set():
            self._report("Running", is_ready=False)
            self.ending.wait(min(5 * 2**self.restarts, _BACKOFF_SECONDS_MAX) * bool(self.restarts))
            self.restarts += 1

    def _files(self, kind: str, name: str) -> dict[str, bytes]:
        found = self._plane.request("GET", f"{self._api}/{kind}/{name}")
        if found is None:
            raise KeyError(name)
        decode = base64.b64decode if kind == "secrets" else str.encode
        return {key: decode(value) for key, value in found.get("data", {}).items()}

    def _mount(self) -> bool:
        """Make the volumes, or update them. False while a Secret or ConfigMap is missing."""
        self._projected_at = time.monotonic()
        for volume in self._spec.get("volumes", ()):
            folder = self.folder / "volumes" / volume["name"]
            if source := volume.get("secret") or volume.get("configMap"):
                kind = "secrets" if "secret" in volume else "configmaps"
                try:
                    files = self._files(kind, source.get("secretName") or source["name"])
                except KeyError:
                    if not source.get("optional"):
                        return False
                    files = {}
                if "items" in source:
                    chosen = [item for item in source["items"] if item["key"] in files]
                    files = {item["path"]: files[item["key"]] for item in chosen}
                volumes.project(folder, files, source["defaultMode"], self._group)
            elif folder.exists():
                continue
            elif "emptyDir" in volume:
                folder.mkdir()
                folder.chmod(0o777)
            else:
                name = volume["persistentVolumeClaim"]["claimName"]
                claim = self._plane.request("GET", f"{self._api}/persistentvolumeclaims/{name}")
                path = f"/api/v1/persistentvolumes/{claim['spec']['volumeName']}"
                disk = Path(self._plane.request("GET", path)["spec"]["hostPath"]["path"])
                policy = self._spec["securityContext"].get("fsGroupChangePolicy", "Always")
                volumes.give_to_group(disk, self._group, policy)
                folder.symlink_to(disk)
        return True

    def _run_container(self, container: Any, phase: str) -> int | None:
        """Run a container until it ends. Returns its exit status, or None if it cannot start."""
        try:
            environment = specification.variables(
                self._pod, container, lambda name: self._files("secrets", name)
            )
        except KeyError:
            return None
        if not has_image(container["image"]):
            return None
        name = self.container(container["name"])
        pidfile = self.folder / "pid"
        pidfile.unlink(missing_ok=True)
        run = ["run", "--rm", f"--name={name}", f"--pidfile={pidfile}", "--log-driver=none"]
        run += [f"--network=ns:/run/netns/{self._netns}", "--no-hosts", "--http-proxy=false"]
        run += [
            f"--volume={self.folder}/hosts:/etc/hosts:ro",
            "--volume=/dev/null:/etc/resolv.conf",
            f"--volume={self.folder}/nsswitch.conf:/etc/nsswitch.conf:ro",
        ]
        # Its cgroup is below that of the tests, so their limits hold for it, too.
        run += ["--cgroups=no-conmon", "--cgroup-parent=.", "--pids-limit=0"]
        run += [*LIMITS, "--image-volume=ignore", f"--timeout={_CONTAINER_SECONDS_MAX}"]
        run += specification.arguments(self._pod, container, environment, self.folder / "volumes")
        with (self.folder / f"{container['name']}.log").open("ab") as log:
            process = subprocess.Popen(
                [*PODMAN, *run], stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        self._watch(container, process, phase)
        # Before the pod's end, nobody but the kernel sends SIGKILL.
        if process.poll() == 137 and not self.ending.is_set():
            self.memory_kills += 1
        grace = self.grace_seconds
        if process.poll() is None and "lifecycle" in container:
            hook = container["lifecycle"]["preStop"]["exec"]["command"]
            self.is_in_hook = True
            with (self.folder / "hook.log").open("ab") as log, suppress(subprocess.TimeoutExpired):
                command = [*PODMAN, "exec", name, *hook]
                subprocess.run(command, stdout=log, stderr=log, timeout=grace)
            self.is_in_hook = False
        while process.poll() is None:  # it may not exist yet
            subprocess.run([*PODMAN, "stop", f"--time={grace}", name], capture_output=True)
            with suppress(subprocess.TimeoutExpired):
                process.wait(2)
        return process.returncode

    def _watch(self, container: Any, process: subprocess.Popen[bytes], phase: str) -> None:
        """Probe a container until it has ended, or must be stopped."""
        ports = {port["name"]: port["containerPort"] for port in container.get("ports", ())}
        startup, readiness, liveness = (
            (spec := container.get(f"{kind}Probe"))
            and _Probe(spec, ports.get(spec["httpGet"]["port"], spec["httpGet"]["port"]))
            for kind in ("startup", "readiness", "liveness")
        )
        kills_before = self.memory_kills
        while process.poll() is None and not self.ending.wait(_STEP_SECONDS):
            is_starting = startup and not startup.has_passed
            for probe in filter(None, [startup] if is_starting else [readiness, liveness]):
                probe.run_if_due(self._netns, self.first_address)
            if any(probe.has_failed for probe in (startup, liveness) if probe):
                return
            is_ready = not readiness or (readiness.has_passed and not readiness.has_failed)
            is_ready = phase == "Running" and is_ready and not is_starting
            self._report(phase, is_ready=is_ready, has_started=(self.folder / "pid").exists())
            self._read_memory(kills_before)
            if time.monotonic() > self._projected_at + _PROJECTION_SECONDS:
                self._mount()

    def _read_memory(self, kills_before: int) -> None:
        for events, peak in _MEMORY_FILES:
            with suppress(OSError):  # the other version, or the container does not run
                cgroup = Path(f"/proc/{(self.folder / 'pid').read_text()}/root/sys/fs/cgroup")
                counts = dict(line.split() for line in (cgroup / events).read_text().splitlines())
                self.memory_kills = kills_before + int(counts["oom_kill"])
                self.memory_peak = max(self.memory_peak, int((cgroup / peak).read_text()))

    def _report(self, phase: str, *, is_ready: bool, has_started: bool = False) -> None:
        kinds = ("Ready", "ContainersReady")
        status = {"phase": phase, "podIP": self.address, "podIPs": [{"ip": self.address}]}
        status["conditions"] = [{"type": kind, "status": str(is_ready)} for kind in kinds]
        for kind, own_phase in (("initContainer", "Pending"), ("container", "Running")):
            state = {"started": has_started and phase == own_phase, "ready": is_ready}
            status[f"{kind}Statuses"] = [
                {"name": one["name"], "image": one["image"], **state}
                for one in self._spec.get(f"{kind}s", ())
            ]
        if status != self._reported:
            patch = {"metadata": {"uid": self._pod["metadata"]["uid"]}, "status": status}
            self._plane.request("PATCH", f"{self._api}/pods/{self.name}/status", patch)
            self._reported = status
