"""Tables of files: CSV and Parquet, whose rows are nodes, relationships, or those of a query."""
