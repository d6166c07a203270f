"""What a later load of a table needs: its recorded flags, its identity, and its repeated rows."""
