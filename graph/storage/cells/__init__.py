"""Properties and labels: columns for frequent names, and rows for rare ones."""
