"""Commands about the store and its keys.

``keys.py`` gets, lists, watches, puts and deletes the keys of applications, much as etcdctl does. The keys below
``/_argosy/`` hold the cluster's own records: these commands refuse to change them, and a listing shows them only if
its prefix asks for them. ``store.py`` saves snapshots and sets how much history is retained, and ``formats.py``
chooses the format of the store's files. Read ``keys.py`` first; its handlers are among the simplest.
"""
