"""The logical plan: its operators, and the rewrites that need no estimates."""
