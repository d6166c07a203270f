"""``python -m actors.cli``, and ``from actors.cli import main``: the ``memgraph_ha`` command."""

from rayft.actors.cli import main

if __name__ == "__main__":
    main()
