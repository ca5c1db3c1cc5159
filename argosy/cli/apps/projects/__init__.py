"""Reads a project from the user's disk: a Compose project, or a folder of unit files.

``compose.py`` runs ``docker compose config``, so that variables, merged files, includes and profiles behave exactly
as they do in Compose, and passes the result to the translation into unit files. Where Compose does not print
something, such as the variables as they are written, a helper beside it reads the files. ``folder.py`` reads a
folder of unit files, and gives the units of either kind of project the application's namespace. ``conversion.py``
writes such a folder, which must read as the same project. Nothing here asks a cluster, or needs a running Docker
engine. Read ``compose.py`` first.
"""
