"""Imports all the code that a cluster's servers, readers and gateways may ever run.

Other programs load a feature when they first use it. These processes must not pause for that, and
pip may replace their files while they run.
"""

from rayft._lazy_modules import import_packages
from rayft.actors.platform import driver_without_pandas  # noqa: F401  # before neo4j

import_packages("rayft.graph", "rayft.bolt", "rayft.actors.database", "rayft.actors.upgrade")
