"""Kubernetes on one machine, with pods that really run.

etcd, the API server, the controllers and the scheduler are Kubernetes' own (``control_plane.py``).
The nodes are not: a stand-in (``kubelet.py``) runs each pod's specification in Podman containers
(``pod.py``), in a network namespace that the test has made. ``cluster.py`` puts them together, and
types commands as an operator does.
"""
