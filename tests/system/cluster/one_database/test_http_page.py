"""The examples of docs/reference/http.md work as they are written."""

import shutil

import pytest
from running import Cluster

from tests.project.manual.examples import examples

pytestmark = pytest.mark.cluster


@pytest.mark.skipif(not shutil.which("curl"), reason="needs curl")
def test_the_page_on_http(cluster: Cluster) -> None:
    for step in examples("reference/http.md", {7687: cluster.first_port}):
        if step.language in ("sh", "cypher", "python"):
            step.run(cluster.place, cluster.address(1))
    assert {name for (name,) in cluster.read(1, "MATCH (p:Person) RETURN p.name")} == {"Ada", 1}
