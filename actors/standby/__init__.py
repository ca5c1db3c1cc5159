"""What the standby of a cluster's only voter does by itself.  Most of it works without a leader.

The standby is the second of two servers: it receives the Raft log, but does not vote. ``copy_keeper.py`` keeps a
copy of the voter's local volumes from their newest backups, and ``alarm.py`` sends a notification when the voter
cannot be reached. An administrator then orders a takeover, which is planned from the standby's own replica
(``last_known.py``). ``first_writes.py`` changes the recovered store before any actor sees it, so that no unit
starts before its data has returned. ``takeovers.py`` then restores and starts the applications, and continues from
its record after a crash. Read ``takeovers.py`` first.
"""
