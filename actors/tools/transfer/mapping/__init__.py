"""What the tables of an import mean: the model, its proposal, and its file."""
