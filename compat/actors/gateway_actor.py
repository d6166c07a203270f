"""Ray imports this module when a command of an earlier release starts a gateway."""

from rayft.actors.platform.pickled_names import use_released_names

use_released_names()  # also puts the module that has the class in the place of this one
