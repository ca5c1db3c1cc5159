"""Sends what unit files name on the operator's disk: shipped files, secrets, and the first content of volumes.

``shipping.py`` packs the source of each ``File=`` setting into an archive, and stores it in the cluster. It sends
nothing before all sources have been read. ``secret_versions.py`` finds the current version of each secret. Both
write these versions into the unit file through ``parts.py``, so that its text determines what the unit gets.
``imports.py`` copies a folder into a volume, but only into one that does not exist yet, so an import never replaces
data. A dry run stores nothing. Read ``shipping.py`` first.
"""
