"""``python -m rayft.actors.cli``: the same as ``rayft``. Scripts for the crontab call it."""

from rayft.actors.cli import main

main()
