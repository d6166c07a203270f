"""Files of a server: write-ahead log, snapshots, backups, the data directory."""
