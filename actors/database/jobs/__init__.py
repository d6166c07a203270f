"""Tracks the jobs that run outside a cluster, such as backups, and judges their health.

``DESIGN.md`` describes how jobs report to the cluster.
"""
