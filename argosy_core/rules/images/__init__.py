"""Container images that the cluster keeps itself: their names, manifests and records, and who keeps and uses them.

A client pushes an image to the machines that ``copies.py`` chooses, two if the cluster has them. Its layers stay on
their disks (``port.py``), and the store has only a record (``records.py``). A stored unit names the image by the
digest of its manifest (``names.py``), which is the same whichever engine has saved it (``manifest.py``). Only
unused images expire, and in doubt an image counts as used (``usage.py``). For images of registries too,
``standby.py`` decides which machines fetch one before a unit moves to them. Read ``names.py`` first, and then
``copies.py``.
"""
