"""Readers and writers of the forms in which earlier releases store a root."""
