"""Decides which hosts may serve a cluster, and diagnoses a cluster from its hosts' reports."""
