"""The change log: committed transactions, what was there before them, and events made of both."""
