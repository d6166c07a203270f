"""Messages between actors: requests, replies, messages of peers, and how they travel."""
