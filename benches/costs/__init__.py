"""The parts of features.py: the cases, the client and the servers that they use, the measurement, and the table."""

# This import makes the modules of the end-to-end tests available.
import comparison  # noqa: F401
