"""Translates the container of a unit for the Docker Engine, and judges its start.

``arguments.py`` turns a parsed [Container] section into the body of ``POST /containers/create``. ``connection.py``
adds its networks and name servers, and ``replicated.py`` its replicated volumes. ``kept.py`` decides whether a
stopped container is started again instead. Once it runs, ``start_checks.py`` decides when it is ready, and
``work.py`` tells from its activity and from ``database_probe.py`` whether it migrates data. A migration is the only
reason for which a release waits without a limit, so heartbeats and logs must never count as one. Nothing here calls
the engine; ``argosy/drivers/containers/`` does that. Read ``arguments.py`` first.
"""
