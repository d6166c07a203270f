"""The vectorized operators, which execute a plan one chunk of rows at a time."""
