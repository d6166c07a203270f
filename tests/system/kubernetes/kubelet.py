"""A stand-in for the nodes: their kubelets, a provisioner of volumes, and the cluster's DNS.

Each new pod gets a new address. A volume is a folder that every node can mount. The names of
Services come from their EndpointSlices, and lead straight to the pods, so no cluster IP is used.
No NetworkPolicy is enforced. A pod reaches the other pods and the tests, and nothing else.
"""

import itertools
import subprocess
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from tests.system.kubernetes.control_plane import ControlPlane
from tests.system.kubernetes.pod import Pod
from tests.system.kubernetes.podman import podman
from tests.system.nemesis.network import Network

NODES = {"node-1": "a", "node-2": "b", "node-3": "c", "node-4": "a"}  # with their zones
_STEP_SECONDS = 0.5
_PODS_MAX = 32
_RESTARTS_MAX = 2


class Kubelet:
    """Runs the pods that the scheduler gives to any of the nodes; a context manager."""

    def __init__(self, plane: ControlPlane, network: Network, folder: Path) -> None:
        self.pods: list[Pod] = []  # all that ever ran, the oldest first
        self.names: list[tuple[str, str]] = []  # each with an address; a name may have several
        self.domain = "cluster.local"
        self.is_ipv6_first = False  # whether new pods also get IPv6, and know each other by it
        self._plane = plane
        self._network = network
        self._folder = folder
        self._hosts = itertools.count(1)
        self._running: dict[str, tuple[Pod, int, Future[None]]] = {}
        self._seen: set[str] = set()
        self._provisioned: set[str] = set()
        self._stopping = threading.Event()
        self._threads = ThreadPoolExecutor(_PODS_MAX)

    def __enter__(self) -> Kubelet:
        for name, zone in NODES.items():
            labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}
            room = {"cpu": "4", "memory": "8Gi", "pods": "8"}
            status = {"capacity": room, "conditions": [{"type": "Ready", "status": "True"}]}
            node = {"metadata": {"name": name, "labels": labels}, "status": status}
            self._plane.request("POST", "/api/v1/nodes", node)
        default = {"storageclass.kubernetes.io/is-default-class": "true"}
        folders = {"metadata": {"name": "folders", "annotations": default}}
        folders |= {"provisioner": "example.com/folders", "allowVolumeExpansion": True}
        self._plane.request("POST", "/apis/storage.k8s.io/v1/storageclasses", folders)
        self._loop = self._threads.submit(self._run)
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self._loop.exception()
        for pod in self.pods:
            pod.ending.set()
        podman("rm", "--all", "--force", "--time=0")
        self._threads.shutdown()
        self._loop.result()

    def check(self) -> None:
        """Fail if the stand-in itself has failed, or if a container ends again and again."""
        assert [pod.name for pod in self.pods if pod.restarts > _RESTARTS_MAX] == []
        if self._loop.done():
            self._loop.result()

    def pod(self, name: str) -> Pod:
        return next(pod for pod in reversed(self.pods) if pod.name == name)

    def _run(self) -> None:
        while not self._stopping.wait(_STEP_SECONDS):
            self._provision()
            self._start_and_stop()
            self._publish_names()

    def _provision(self) -> None:
        for claim in self._plane.items("/api/v1/persistentvolumeclaims"):
            metadata = claim["metadata"]
            if metadata["uid"] in self._provisioned or "volumeName" in claim["spec"]:
                continue
            self._provisioned.add(metadata["uid"])
            disk = self._folder / "disks" / metadata["uid"]
            (disk / "lost+found").mkdir(0o700, parents=True)  # as on a new ext4
            spec = {
                "capacity": claim["spec"]["resources"]["requests"],
                "accessModes": claim["spec"]["accessModes"],
                "storageClassName": claim["spec"].get("storageClassName", ""),
                "claimRef": {key: metadata[key] for key in ("name", "namespace", "uid")},
                "hostPath": {"path": str(disk)},
            }
            volume = {"metadata": {"name": f"pvc-{metadata['uid']}"}, "spec": spec}
            self._plane.request("POST", "/api/v1/persistentvolumes", volume)

    def _start_and_stop(self) -> None:
        placed = [pod for pod in self._plane.items("/api/v1/pods") if "nodeName" in pod["spec"]]
        wanted = set()
        for found in placed:
            uid = found["metadata"]["uid"]
            if "deletionTimestamp" not in found["metadata"]:
                wanted.add(uid)
            elif uid in self._running:
                grace = found["metadata"]["deletionGracePeriodSeconds"]
                self._running[uid][0].grace_seconds = grace
            if uid not in self._seen:
                self._seen.add(uid)
                host = next(self._hosts)
                address = self._network.add(host)
                folder = self._folder / "pods" / f"{host}-{found['metadata']['name']}"
                pod = Pod(self._plane, found, folder, self._network.namespace(host), address)
                if self.is_ipv6_first:
                    pod.first_address = f"fd97::{host}"
                    add = [
                        "ip",
                        "address",
                        "add",
                        f"{pod.first_address}/64",
                        "dev",
                        "eth0",
                        "nodad",
                    ]
                    subprocess.run([*self._network.prefix(host), *add], check=True)
                self._tell_names(pod)
                self.pods.append(pod)
                self._running[uid] = (pod, host, self._threads.submit(pod.run))
        for uid, (pod, host, life) in list(self._running.items()):
            if uid not in wanted:
                pod.ending.set()
            if life.done():
                life.result()
                self._network.remove(host)
                pod.delete()
                del self._running[uid]

    def _publish_names(self) -> None:
        names = []
        for piece in self._plane.items("/apis/discovery.k8s.io/v1/endpointslices"):
            metadata = piece["metadata"]
            service = metadata["labels"]["kubernetes.io/service-name"]
            domain = f"{service}.{metadata['namespace']}.svc.{self.domain}"
            for endpoint in piece.get("endpoints") or ():
                if endpoint["conditions"]["ready"]:
                    names.append((domain, endpoint["addresses"][0]))
                    if "hostname" in endpoint:
                        names.append((f"{endpoint['hostname']}.{domain}", endpoint["addresses"][0]))
        if names != self.names:
            self.names = names
            for pod, _, _ in self._running.values():
                self._tell_names(pod)

    def _tell_names(self, pod: Pod) -> None:
        first = {one.address: one.first_address for one in self.pods}
        pod.set_names([(name, first[address]) for name, address in self.names], self.domain)
