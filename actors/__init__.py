"""Servers, gateways and commands of the database, on Ray."""

# An earlier release that was started in the checkout imports this folder as ``actors``, and then
# asks for the names in ``pickled_names.py``.
import rayft  # noqa: F401
