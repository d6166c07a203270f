"""``python -m actors.cli``: the same as ``memgraph_ha``. Crontabs of earlier releases call it."""

from rayft.actors.cli import main

main()
