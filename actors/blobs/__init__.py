"""The transfer of blobs between machines: chunks of system releases, layers of images, and data of volumes.

A transfer reads pieces from a source and writes them to a sink. ``pieces.py`` defines these two ends, ``remote.py``
puts either on another machine, and ``kinds.py`` has the limits and rights of each kind of blob. If a source fails,
the next one continues at the same offset. Nothing that was not requested reaches the sink, and the sink verifies a
blob before it makes it visible. A transfer never waits for a source to return; its caller decides whether to try
again. Read ``transfer.py`` first.

To add a kind of blob, give its limits and rights in ``kinds.py``. Write a ``BlobStore`` that verifies what it receives,
like ``actors/update/chunks.py``, and list it in ``STORES`` in ``argosy/control/handlers/blobs.py``. Then run a
``Transfer`` from or to a ``RemoteStore``.
"""
