"""Lets a Ray worker import server and gateway classes by their module names in old releases.

Users' functions may import modules from the directory in which the command was started. That
directory comes last in ``sys.path``, so that no file in it shadows a module that the server needs.
"""

import os
import sys

from rayft.actors.platform.pickled_names import use_released_names

use_released_names()
sys.path.append(os.getcwd())
