"""Carries out the releases of applications and the rolling updates of units.

A command only records a release. ``releases.py`` then has its images pulled, and changes the application's units in
the order of their dependencies. A changed service gets a rolling update, or rollout, in which ``rollouts.py``
replaces its instances a few at a time. Both actors collect facts, let a pure function named ``step`` decide, and
write the decision in a transaction that fails if the records have changed meanwhile. All progress is in the store,
so a release survives the loss of the client or the leader. Begin with ``releases.py``; docs/internals/deployment.md
follows the whole path.
"""
