"""Statement dispatch: the table of rules, and the classification of a statement's text."""
