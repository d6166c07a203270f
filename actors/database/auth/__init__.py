"""Users: their passwords, their roles, and who is asking."""
