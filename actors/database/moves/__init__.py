"""The protocol and the planning for moving databases between groups, free of side effects."""
