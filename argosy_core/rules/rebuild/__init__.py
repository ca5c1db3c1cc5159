"""The backup that a cluster makes of itself, and the rebuild of a lost cluster from it."""
