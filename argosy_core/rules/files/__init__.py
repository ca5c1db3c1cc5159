"""The files that are shipped with units (``File=``): their archives, their records, and their layout on a machine.

The client packs a file or folder into an archive (``archive.py``), which the store keeps in pieces, encrypted if it
is private (``privacy.py``). The unit's text names that version (``records.py``), so files roll out and back with
their unit. ``layout.py`` says where a machine puts them. An archive has no times or owners, so two checkouts of one
commit give the same bytes, and unpacking trusts nothing in it. Where a folder's edits go into a volume, a file is
replaced or deleted only while it still has the content that a release gave it (``sync.py``). Read ``archive.py``
first.
"""
