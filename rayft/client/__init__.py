"""The Python handle: what ``rayft.connect()`` returns."""
