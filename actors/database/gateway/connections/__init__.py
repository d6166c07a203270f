"""Accepts client connections for a gateway: Bolt over TCP, TLS or WebSocket, and HTTP.

The package also limits the number of connections, and serves the health pages and metrics.
"""
