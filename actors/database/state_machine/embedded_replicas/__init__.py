"""The leader's side of embedded replicas (``rayft/client/replica/DESIGN.md``)."""
