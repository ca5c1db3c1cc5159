"""The flags of the executable ``etcd``: which there are, how they are read, and the settings that they stand for."""
