"""Names in pickles of releases 0.1.0 and 0.2.0."""

from rayft import ConfigurationError
