"""The directory that lists a cluster's databases, and the rules for changing it.

This package holds only metadata, and no graph data.
"""
