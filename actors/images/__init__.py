"""The actors that copy pushed images, deliver them to the engine, and remove images that are not used.

An image that is pushed to the cluster has a record in the store, which lists the machines that hold its blobs.
There is no coordinator: ``copier.py`` follows the records on each machine that may keep images, and fetches an
image that lacks copies. A machine is recorded as a holder only once it has all blobs. ``cleaner.py`` removes the
records, blobs and pulled images that nothing uses. It never relies on an outdated copy of the store, so without a
quorum it removes only images that a newer pull has replaced. Read ``copier.py`` first.
"""
