"""Decides where the data of an application is stored, and what a release does to it.

``storage.py`` lists what the units of a release mount. For storage that the live release lacks, ``adoption.py`` decides
what becomes of data that the machines already have, and its table of cases says which machine supplies that data.
``path_volumes.py`` and ``image_volumes.py`` give named volumes to host paths and to the volumes of images, and
``replication.py`` chooses which volumes are replicated. ``data_checks.py`` and ``shared_data.py`` find databases that a
deployment would endanger, and ``precautions.py`` plans how the release can be undone with its data. The volumes of a
Compose project are copied and not used in place, so that Compose can be started again. A rollback never changes whether
a volume is replicated. Read ``storage.py`` first.
"""
