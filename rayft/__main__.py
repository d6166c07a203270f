"""``python -m rayft`` runs the command ``rayft``."""

from rayft.actors.cli import main

if __name__ == "__main__":
    main()
