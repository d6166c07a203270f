"""The commands that prepare hosts, and start and stop servers on them in the background."""
