"""Servers, gateways and commands of the database, on Ray."""
