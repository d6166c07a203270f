"""The directory that lists a cluster's databases, and the rules for changing it. No graphs."""
