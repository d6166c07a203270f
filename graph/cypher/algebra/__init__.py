"""What the steps of a plan mean, whichever operator runs them."""
