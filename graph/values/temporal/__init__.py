"""Dates, times and durations beyond what Python's types hold."""
