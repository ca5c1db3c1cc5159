"""The actor runtime on Pykka: mailboxes, supervision, timers, ports and the simulator.

``system.py`` spawns the actors of one host. A message goes into an actor's bounded mailbox (``mailbox.py``), and a
dispatcher (``dispatch.py``) runs that mailbox on the event loop or on a pool of threads. An actor never handles two
messages at once, and must not block the event loop: a handler that has to wait is a coroutine (``task.py``).
``supervision.py`` restarts a failed actor behind the same reference. Actors reach the outside world only through
the interfaces in ``ports/``, so ``sim.py`` can run them in virtual time and repeat a run from its seed. ``util/``
has helpers that know nothing of actors. Read ``actor.py`` first.
"""
