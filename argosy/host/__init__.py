"""The daemon that runs on each machine: it builds the ports, opens the listeners and starts the actors.

A start reads the configuration (``config.py``), locks the data directory, and founds or joins a cluster if it
belongs to none. It then opens the transport, builds the *ports* through which actors reach the machine
(``ports.py``), starts the actors (``host_actors.py``), and serves clients (``api.py``). Units keep running when the
host restarts, and are stopped when the machine shuts down (``shutdown.py``). The program ``etcd`` runs only
``store_process.py``, which must not import the actors and drivers of units, because they take most of a start. The
simulator uses ``host_actors.py`` too, so that module must not know whether its ports are real. Read ``process.py``
first.
"""
