"""What ``Root.apply`` does with a write set: it validates the steps, and applies them."""
