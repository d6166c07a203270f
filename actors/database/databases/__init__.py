"""The directory of databases, and the decisions that change it. Pure values, without a graph."""
