"""The manual: the program that generates its reference pages, and the tests of its text."""
