"""What an application exposes to visitors, and how that is kept when earlier unit files return.

Options such as ``--route``, ``--close-port`` and ``--omit`` are stored as *choices* in the unit files of a release.
A rollback or a restore brings back files that lack the later choices, and must not open a service that has been
protected since. So those files are edited before the release begins: ``files.py`` reads them, ``transfer.py`` holds
the state of the work, and ``carrying.py`` calls one function for each kind that it carries. A choice that does not fit
is *suspended*: it stays recorded, and only keeps its ports closed. ``stored_routes.py``, ``closed_ports.py`` and
``database_ports.py`` define the choices about routes and ports. Read ``carrying.py`` first.
"""
