"""The error that is raised when a Raft message or a stored membership cannot be decoded."""


class CodecError(ValueError):
    """The bytes are not a valid message or membership of a known version."""
