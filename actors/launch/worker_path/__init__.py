"""The first ``sys.path`` entry of the database's Ray workers (see ``ray_node.py``)."""
