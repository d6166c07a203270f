"""Where the tests look for data that is not in this repository (tests/README.md)."""

import os
from pathlib import Path

VARIABLE = "RAYFT_TEST_DATA"
FOLDER = Path(os.environ.get(VARIABLE) or Path(__file__).parents[2] / "build/test-data")
TCK = FOLDER / "tck"
ETCD_QUORUM = FOLDER / "raft_data/etcd/quorum/testdata"
