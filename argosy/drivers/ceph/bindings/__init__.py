"""The helper process, which calls Ceph's bindings on the system's Python.

The host starts it through ``../helper.py``. It answers requests, one line of JSON each, until its input ends.
``images.py`` manages the RBD images of block volumes, and ``folders.py`` the CephFS directories of shared volumes.
This code must run on Python 3.10, and imports nothing else of Argosy. Read ``__main__.py`` first.
"""
