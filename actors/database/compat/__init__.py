"""What is kept only for servers, gateways and handles of earlier releases."""
