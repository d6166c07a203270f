"""What was there before a committed write set, and the events that are made of both."""
