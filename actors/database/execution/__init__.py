"""Running queries on a server: sessions, time and memory limits, users' functions, CSV files."""
