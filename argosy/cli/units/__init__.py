"""The client's side of commands about units: files, names, logs, terminals and registry logins.

A unit is a service, container or timer that a file in systemd's format describes. ``arguments.py`` turns the
arguments of a command into the names of units. An argument that is a path is resolved here, because only the client
can tell whether the file exists. ``files.py`` reads unit files with their drop-ins, in the form that a host takes.
For units that run, ``log_reader.py`` reads their logs page by page and merges them by time, and ``exec.py``
connects the user's terminal to a command inside one, through ``relay.py``. Read ``files.py`` first.
"""
