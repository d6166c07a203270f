"""Adds UTC offsets to the date-times that releases up to 0.9.0 stored without one."""
