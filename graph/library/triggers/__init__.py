"""Triggers: a transaction's change events, and the variables and statements that use them."""
