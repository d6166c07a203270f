"""Before-images of committed write sets, and the change events derived from both."""
