"""The messages between gateways and servers, their encoding, and the channels that carry them."""
