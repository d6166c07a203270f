"""Built-in procedures, SHOW commands and schema commands."""
