"""The first folder on the module path of the database's own Ray workers (``ray_node.py``)."""
