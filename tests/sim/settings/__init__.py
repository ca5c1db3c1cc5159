"""The cluster's settings as a file."""
