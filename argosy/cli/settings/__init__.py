"""Reads, writes and applies a file with the settings of a cluster, for ``cluster export`` and ``cluster apply``.

``file.py`` converts between the YAML file and typed settings. Its errors never quote a value, because that may be a
credential in the wrong place. ``applying.py`` sends the settings to a host, which answers with a plan: the ordinary
commands that lead from the present settings to these. If the host finds a problem, nothing is changed. Otherwise
the client sends the commands in order, and stops at the first failure. It does not undo the earlier ones; applying
the file again continues from there. Read ``applying.py`` first.
"""
