"""The server actor: its event loop, its threads, and its status reports."""
