"""What a pod's specification means for Podman. A field that is not carried out here is refused."""

import math
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

_SIZES = {"Ki": 2**10, "Mi": 2**20, "Gi": 2**30, "M": 10**6, "G": 10**9, "m": 0.001, "": 1}
_POD_FIELDS = {"containers", "initContainers", "volumes", "securityContext", "hostname"}
_POD_FIELDS |= {"subdomain", "terminationGracePeriodSeconds", "restartPolicy", "dnsPolicy"}
# These are for the API server and the scheduler, or switch off what no pod gets here.
_POD_FIELDS |= {"affinity", "topologySpreadConstraints", "nodeName", "nodeSelector", "tolerations"}
_POD_FIELDS |= {"priority", "preemptionPolicy", "schedulerName"}
_POD_FIELDS |= {"enableServiceLinks", "automountServiceAccountToken"}
_CONTAINER_FIELDS = {"name", "image", "imagePullPolicy", "command", "args", "env", "envFrom"}
_CONTAINER_FIELDS |= {"ports", "resources", "securityContext", "volumeMounts"}
_CONTAINER_FIELDS |= {"startupProbe", "readinessProbe", "livenessProbe", "lifecycle"}
_CONTAINER_FIELDS |= {"terminationMessagePath", "terminationMessagePolicy"}


def quantity(text: str) -> float:
    number, unit = re.fullmatch(r"([\d.]+)(\D*)", text).groups()
    return float(number) * _SIZES[unit]


def check(pod: Any) -> None:
    spec = pod["spec"]
    unknown = spec.keys() - _POD_FIELDS
    for container in (*spec.get("initContainers", ()), *spec["containers"]):
        unknown |= container.keys() - _CONTAINER_FIELDS
    assert not unknown, f"the stand-in for the kubelet does not know {unknown}"
    assert (len(spec["containers"]), spec["restartPolicy"]) == (1, "Always")


def variables(pod: Any, container: Any, secret: Callable[[str], Mapping[str, bytes]]) -> dict:
    """A container's environment. Raises ``KeyError`` if a needed secret or key is missing."""
    found: dict[str, str] = {}
    for source in container.get("envFrom", ()):
        found |= {key: value.decode() for key, value in secret(source["secretRef"]["name"]).items()}
    for variable in container.get("env", ()):
        match variable.get("valueFrom"):
            case None:
                value = _expanded(variable.get("value", ""), found)
            case {"secretKeyRef": reference}:
                try:
                    value = secret(reference["name"])[reference["key"]].decode()
                except KeyError:
                    if reference.get("optional"):
                        continue
                    raise
            case {"fieldRef": {"fieldPath": path}}:
                label = re.fullmatch(r"metadata\.labels\['(.*)'\]", path)
                metadata = pod["metadata"]
                value = metadata["labels"].get(label[1], "") if label else metadata[path[9:]]
            case {"resourceFieldRef": {"resource": "requests.cpu" | "limits.cpu" as resource}}:
                cores = container["resources"][resource.partition(".")[0]]["cpu"]
                value = str(math.ceil(quantity(cores)))
            case other:
                raise AssertionError(f"the stand-in for the kubelet does not know {other}")
        found[variable["name"]] = value
    return found


def _expanded(text: str, environment: Mapping[str, str]) -> str:
    def value(reference: re.Match[str]) -> str:
        return "$" if reference[0] == "$$" else environment.get(reference[1], reference[0])

    return re.sub(r"\$\$|\$\((\w+)\)", value, text)


def arguments(pod: Any, container: Any, environment: Mapping[str, str], volumes: Path) -> list[str]:
    """The arguments of ``podman run``. ``volumes`` has a folder for each of the pod's volumes."""
    spec = pod["spec"]
    security = spec["securityContext"] | container.get("securityContext", {})
    words = [f"--hostname={spec.get('hostname', pod['metadata']['name'])}", "--pull=never"]
    words.append(f"--user={security['runAsUser']}:{security.get('runAsGroup', 0)}")
    if "fsGroup" in security:
        words.append(f"--group-add={security['fsGroup']}")
    if security.get("readOnlyRootFilesystem"):
        words += ["--read-only", "--read-only-tmpfs=false"]
    if not security.get("allowPrivilegeEscalation", True):
        words.append("--security-opt=no-new-privileges")
    words += [f"--cap-drop={name}" for name in security.get("capabilities", {}).get("drop", ())]

    limits = container["resources"].get("limits", {})
    if "memory" in limits:
        size = int(quantity(limits["memory"]))
        words += [f"--memory={size}", f"--memory-swap={size}"]
    if "cpu" in limits:
        words.append(f"--cpus={quantity(limits['cpu'])}")

    by_name = {volume["name"]: volume for volume in spec.get("volumes", ())}
    for mount in container.get("volumeMounts", ()):
        volume = by_name[mount["name"]]
        if volume.get("emptyDir", {}).get("medium") == "Memory":
            size = int(quantity(volume["emptyDir"]["sizeLimit"]))
            words.append(f"--tmpfs={mount['mountPath']}:size={size},mode=1777")
        else:
            is_read_only = mount.get("readOnly") or volume.keys() & {"secret", "configMap"}
            source = (volumes / mount["name"]).resolve()
            words.append(f"--volume={source}:{mount['mountPath']}:{'ro' if is_read_only else 'rw'}")

    words += [f"--env={name}={value}" for name, value in environment.items()]
    command = [_expanded(word, environment) for word in container.get("command", ())]
    given = [_expanded(word, environment) for word in container.get("args", ())]
    if command:
        words.append(f"--entrypoint={command[0]}")
    return [*words, container["image"], *command[1:], *given]
