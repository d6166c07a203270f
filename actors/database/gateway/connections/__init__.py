"""Accepting connections: TLS, WebSocket, HTTP pages, and limits on their number."""
