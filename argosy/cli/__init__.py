"""The programs ``argosy`` and ``etcd``.

``main.py`` finds the command that was typed, and imports only its module from ``commands/``, because imports take
most of the time of a short command. The command sends its requests, which are called verbs, to a host through
``session.py``. That module reads the context file, chooses an endpoint, and turns errors into messages and exit
statuses. The cluster carries out long operations, and ``following.py`` only watches them. The other folders hold
the work that commands do on the user's computer, such as building images. ``etcd.py`` is a separate program, which
runs only the store. Read ``main.py`` first, and then ``session.py``.
"""
