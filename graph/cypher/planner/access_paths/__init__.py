"""How the nodes or relationships of one variable are found: by label, by index, or by a union."""
