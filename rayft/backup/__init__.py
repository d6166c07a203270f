"""Copies of the graph outside its cluster: backups, the archived log, and a standby cluster."""
