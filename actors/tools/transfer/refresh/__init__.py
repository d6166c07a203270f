"""Makes labels and relationship types equal to tables, by writing only the difference."""
