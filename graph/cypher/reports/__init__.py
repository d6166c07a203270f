"""Reports on a statement: its plan, its notifications and missing indexes."""
