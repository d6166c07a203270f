"""Parallel reads: runs a query's *parts* (morsels) in threads, readers and other servers.

``DESIGN.md`` describes the protocol.
"""
