"""``python -m actors.cli``, and ``from actors.cli import main``: the ``rayft`` command."""

from rayft.actors.cli import main

if __name__ == "__main__":
    main()
