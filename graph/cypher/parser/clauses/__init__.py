"""Single clauses and parts of them, most of which are rewritten to simpler ones."""
