"""Errors of the wire and storage forms that the core defines."""


class CodecError(ValueError):
    """The bytes are not a valid message or membership of a known version."""
