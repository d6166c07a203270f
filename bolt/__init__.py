"""The Bolt protocol without I/O: it decodes bytes into requests, and encodes responses."""
