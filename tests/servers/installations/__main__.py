"""Runs a seeded history on three servers with different installations (``make installations``)."""

import argparse
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.servers.installations import history
from tests.servers.installations.cluster import Cluster

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("installations", nargs=3, metavar="PYTHON[:FOLDER]")
parser.add_argument("--seed", type=int, default=1)
parser.add_argument("--rounds", type=int, default=1, help="leaders for each placement")
parser.add_argument("--upgrade", metavar="PYTHON[:FOLDER]", help="begin with release 0.9.0 here")
options = parser.parse_args()
with TemporaryDirectory() as folder, closing(Cluster(Path(folder))) as cluster:
    if options.upgrade:
        history.upgrade(cluster, options.upgrade, options.installations, options.seed)
    else:
        history.run(cluster, options.installations, options.seed, options.rounds)
