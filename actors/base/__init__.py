"""What all other folders share: configuration, limits, errors, formats, logs, CSV and JSON."""
