"""Generates the plain manifests in ``examples/`` from the chart: ``make manifests``."""

import re
import subprocess
from pathlib import Path

from tests.system.cluster.running import ROOT

CHART = ROOT / "examples/chart"
_HEADING = """# Generated from examples/chart by `make manifests`. {}
# docs/guides/containers.md says which Secrets it needs.
"""
# By file: what it is, and the arguments for Helm.
MANIFESTS = {
    "kubernetes.yaml": ("Three servers on Kubernetes 1.31 or later.", []),
    "kubernetes-backup.yaml": (
        "Backups into a bucket that exists.",
        ["--set=backup.target=s3://bucket/rayft", "--show-only=templates/backup.yaml"],
    ),
}


def render(
    *arguments: str, release: str = "rayft", chart: Path = CHART
) -> subprocess.CompletedProcess[str]:
    command = ["helm", "template", release, chart, "--namespace=default", "--kube-version=1.31.0"]
    return subprocess.run([*command, *arguments], capture_output=True, text=True, timeout=60)


def manifest(name: str) -> str:
    about, arguments = MANIFESTS[name]
    done = render(*arguments)
    assert done.returncode == 0, done.stderr
    # Versions of Helm differ in their empty lines.
    return _HEADING.format(about) + re.sub(r"(?m)^(# Source: .*)?\n", "", done.stdout)


if __name__ == "__main__":
    for file in MANIFESTS:
        (ROOT / "examples" / file).write_text(manifest(file), "utf-8")
