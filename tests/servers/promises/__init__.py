"""The promises of the manual, checked on every way that a statement can take."""
