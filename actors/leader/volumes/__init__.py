"""Operations on volumes, such as moves and restores, and the data that they leave behind.

For each unfinished operation, the leader reads its record with the confirmation of a quorum, decides the next
phase, has the machines do its work (``volume_work.py`` and ``replicated_work.py``), and stores the outcome. Only
that last step advances an operation, and only if the records are unchanged and this host still leads. After a
crash, the next leader asks for the same work again, so all work must be safe to repeat. ``kept_data.py`` later
gives up the data that restores have replaced. Begin with ``volume_operations.py``.
"""
