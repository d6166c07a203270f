"""The change log: committed transactions, their before-images, and the resulting events."""
