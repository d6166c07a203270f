"""The processes that a gateway starts for the web UI: its imports, and its saved results."""
