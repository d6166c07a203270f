"""Statements that the gateway executes itself, by asking servers instead of running Cypher."""
