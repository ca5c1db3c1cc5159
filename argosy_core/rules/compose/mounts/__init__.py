"""Translates the volumes, bind mounts, secrets and configs of a Compose project.

A path on the author's disk does not exist on the machines, so ``storage.py`` decides what becomes of each: a file
that is shipped with the release, a volume, or a path of the machine. What containers only read is shipped, unless too
large. A folder that one of them writes to becomes a volume, which starts with the folder's content and gets its edits.
``contents.py`` ships configs that come from files, and stores all other configs and secrets as secrets. Private
keys must stay private, and yet readable for their service (``private_keys.py``). Read ``storage.py`` first.
"""
