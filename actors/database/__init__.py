"""The database itself: servers, gateways, and the state that they replicate."""
