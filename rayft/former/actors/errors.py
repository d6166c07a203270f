"""Names in pickles of releases up to 0.3.0."""

from rayft.actors.base.errors import NoLeader, RayftError
