"""The recorder of a voter: it keeps the cluster's events on the disk, beyond the history of the store.

``history.py`` derives events from each revision of the store, and every voter derives the same ones. They wait in
``backlog.py`` until the recorder has added them to this voter's archive. A recorder that has missed revisions fills
the gap from the archives of the other voters. ``allowance.py`` limits how many changes become events, so that a
restart loop costs little. The recorder never writes to the store, and no change of the store waits for it. Read
``recorder.py`` first.
"""
