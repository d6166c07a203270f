"""Who may log on, and the audit log of what they did."""
