"""The graph as a user with restrictions sees and changes it (``DESIGN.md``)."""
