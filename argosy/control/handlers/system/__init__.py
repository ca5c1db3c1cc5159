"""Commands that publish and roll out releases of the system image.

These releases update the machines themselves, not applications. ``release_chunks.py`` handles their data on this
machine, and ``releases.py`` publishes a release in a channel. It must be signed by trusted keys, and be newer than
all earlier ones. ``release_rollouts.py`` starts, pauses, halts and resumes its rollout, unless
``release_checks.py`` finds that its Argosy or its Ceph does not fit the cluster. ``release_rollbacks.py`` returns
machines to their previous system. No command installs anything: each machine's updater does that. Read
``releases.py`` first.
"""
