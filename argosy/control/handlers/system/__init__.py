"""Commands that publish and roll out releases of the system image.

These releases update the machines themselves, not applications. ``release_chunks.py`` handles their data on this
machine, and ``releases.py`` publishes a release in a channel. It must be signed by trusted keys, and be newer than
all earlier ones. ``release_rollouts.py`` starts, pauses, halts and resumes its rollout. ``release_checks.py``
refuses to start one whose Argosy does not fit the cluster, or that changes Ceph's major version without
``--upgrade-ceph``. ``release_rollbacks.py`` returns machines to their previous system. No command installs
anything: each machine's updater does that. Read ``releases.py`` first.
"""
