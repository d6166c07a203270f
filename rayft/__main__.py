"""``python -m rayft`` runs the command ``rayft``."""

from rayft.cli import main

if __name__ == "__main__":
    main()
