"""Keeps a busy host's lease and Raft term, without its actors.

Heartbeats and lease renewals share one event loop with all requests, so long work could cost a leader its term, or
stop exclusive units. While the actors are behind, the thread of ``../watchdog.py`` runs the *stand-in*, which sends
and answers both on the existing connections. It stops if the loop is blocked or hangs. It never votes, appends or
commits, and neither grants nor revokes a lease. On a leader, it answers a renewal only after a quorum has confirmed
the term (``leading.py``). Read ``stand_in.py`` first, and
docs/decisions/failover.md#a-thread-stands-in-for-a-busy-loop.

Raft stays safe, because the stand-in answers a heartbeat only if its peer has that term after the heartbeat has
arrived. A peer raises its term before it votes in another, so the answer confirms the leader just as the peer's own
would. The stand-in's own heartbeats have the commit index 0, and a term in which its peer was elected.
"""
