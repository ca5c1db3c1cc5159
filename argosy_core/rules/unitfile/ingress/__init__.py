"""Reads and checks the value of ``Route=``, which tells the cluster's reverse proxy what to send to a unit.

``routes.py`` parses the host name and path, or the TCP port. ``route_options.py`` parses most options after it and
defines their stored form, and ``passwords.py`` reads the users of ``password-secret=``. Host names and paths end up
in HAProxy's files and commands, so they are limited to characters that have no meaning there. The rules that
concern the rest of the unit are in ``../directives/routes.py``. Read ``routes.py`` first.
"""
