"""Graph types: their commands, their text, and their inference from data."""
