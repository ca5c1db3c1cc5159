"""Applications: their projects, their namespaces and their releases.

A project (``project.py``) is a set of unit files under their author's names. ``namespace.py`` renames them for the
application, and ``parts.py`` turns them into a release, which is one deployed version, and works out what it
changes. The subfolders do the rest: ``harms/`` checks the release, ``data/`` chooses its storage, ``exposure/``
keeps its routes and ports protected, ``order/`` decides what stops first, and ``releases/`` carries it out or rolls
it back. The namespace only keeps names apart; ``confinement.py`` limits what an operator may deploy. The modules at
this level import none of the subfolders. Read ``records.py`` first, which has what the store keeps, and then
``parts.py``.
"""
