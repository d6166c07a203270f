"""What a worker finds when Ray imports the class of a server or a gateway by its released name.

Users' functions may import modules from the directory in which the command was started. It comes
last, so that no file there takes the place of a module that the server needs.
"""

import os
import sys

from rayft.actors.platform.pickled_names import use_released_names

use_released_names()
sys.path.append(os.getcwd())
