"""Ray imports this module when a server of an earlier release starts a graph algorithm."""

from rayft.actors.launch.released_task import _run

__all__ = ["_run"]
