"""The state machines of servers that hold no graph: witnesses, and servers in quarantine."""
