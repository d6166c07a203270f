"""The operators that answer for many paths without listing them."""
