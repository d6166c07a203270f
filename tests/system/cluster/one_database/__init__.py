"""Tests of one running cluster: its start costs more than most of them.

A file finds an empty graph. It may kill servers, and waits until they are back.
"""
