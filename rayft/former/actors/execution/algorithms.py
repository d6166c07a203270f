"""The task that a running server of release 0.3.0 gives to a worker of this version."""

from rayft.actors.database.execution.algorithms import _run
