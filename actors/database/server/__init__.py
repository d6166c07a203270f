"""The server actor: its event loop, its threads, and what it answers about itself."""
