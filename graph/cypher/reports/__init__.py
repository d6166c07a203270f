"""What people are told about a statement: its plan, its notifications and missing indexes."""
