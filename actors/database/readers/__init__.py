"""Reader actors: processes beside a server that run its long reads (``DESIGN.md``)."""
