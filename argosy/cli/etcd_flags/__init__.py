"""The flags of the executable ``etcd``: which there are, how they are read, and the settings that they stand for.

``parsing.py`` reads the command line and the ``ETCD_*`` variables. A flag overrides its variable, and a
configuration file replaces both. Modules such as ``member.py`` and ``tls.py`` then turn the values into the
settings with which ``../etcd.py`` starts the store. Every flag of etcd 3.4, 3.5 and 3.6 is of one of three kinds:
it takes effect, it is harmless and noted in the log, or it is refused. A flag that takes effect is declared in the
module that reads it. Read ``table.py`` first.
"""
