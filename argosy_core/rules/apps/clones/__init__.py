"""Clones: isolated copies of applications that expire, and previews, which are clones with routes.

A clone is an ordinary application with one more record (``records.py``). ``room.py`` decides whether it fits, and
when it must give its room back. ``renaming.py`` gives the unit files the clone's names and *seals* them, which cuts
their containers off from everything but each other. ``isolation.py`` then checks the parsed result on its own, so a
name that the rewriting has missed causes a refusal instead of a leak. A preview's branch can choose paths and
ports, but no host name and no protection (``branch_routes.py``). Read ``isolation.py`` first. The reasons are in
docs/decisions/clones.md#a-clone-is-an-application.
"""
