"""Data in and out of a running database: files and scripts on one side, Bolt on the other."""
