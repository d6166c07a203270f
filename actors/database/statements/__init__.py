"""Who executes which statement: the table of rules, and the classification of a text."""
