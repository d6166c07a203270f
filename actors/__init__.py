"""The distributed part of Rayft: servers and gateways, which run as Ray actors.

``raft`` has the consensus algorithm, ``database`` the servers and gateways, and ``launch`` starts
and supervises them. ``DESIGN.md`` gives an overview.
"""
