"""The backup that a cluster makes of itself, and the rebuild of a lost cluster from it.

That backup is a snapshot of the store, encrypted with a key that the repository's password does not reveal
(``envelope.py``). For a rebuild, ``catalog.py`` chooses the backups, and ``capacity.py`` checks that the new
machines can take them. ``contents.py`` selects the records that the new cluster takes over, and ``settings.py``
adapts the settings. Applications return from their own backups. Only listed records are taken, so a new kind of
record stays behind by default, and none on the list names the address of a machine. ``argosy/cli/rebuild/`` takes the
steps. Read ``contents.py`` first.
"""
