"""The implementation of ``Root.apply``: validating and applying the steps of a write set."""
