"""Decides how machines update their system: releases, policy, waves and states.

A machine that runs from an image installs signed releases (``release.py``), and writes nothing whose hash was not
signed. ``waves.py`` lets canaries go first, and halts if too many fail. ``states.py`` takes each machine through
the installation, the drain and the reboot; it keeps no state of its own, so a restarted updater continues where it
was. Reboots and the updates of a distribution's packages go in rounds instead (``rounds.py``, ``turns.py``), in
which one machine at a time has its turn. ``policy.py`` says when machines may reboot, and ``probes.py`` and
``soak.py`` judge whether an update works. Read ``states.py`` first.
"""
