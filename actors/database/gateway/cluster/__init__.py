"""The gateway's code for tracking live servers and leaders, and for routing requests to them."""
