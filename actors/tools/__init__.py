"""What users run against a database: the Python handle, import and export, backups."""
