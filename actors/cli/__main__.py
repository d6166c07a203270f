"""``python -m rayft.actors.cli``: the same as ``memgraph_ha``. Scripts for the crontab call it."""

from rayft.actors.cli import main

main()
