"""Rounds of reboots and security updates, and their phases in the scheduler.

In a round, ``reboots.py`` gives machines their turns by writing them into the machines' orders, and each machine's
updater does the work. A turn is stored in the same transaction as the round's progress, so a new leader continues
the round. ``clearances.py`` tells an updater whether its machine may be drained, and whether its services work
elsewhere. ``canaries.py`` observes the services on the machines that are updated first. ``scheduler.py`` adds these
phases to the core scheduler, which must not import this folder. Begin with ``reboots.py``.
"""
