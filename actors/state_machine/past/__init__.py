"""The state machine's work on the past: requests for its states, and commands that change it."""
