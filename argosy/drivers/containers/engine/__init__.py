"""The client of the Docker Engine's API.

``client.py`` makes blocking requests with deadlines. Code on the event loop goes through ``calls.py``, which runs
each request in a thread, and allows one change to a unit's containers at a time. A request without an answer raises
``EngineUnavailable``. It may have been executed all the same, so the caller must query the state again.
``events.py`` follows the engine's events, and ``log.py`` copies a container's output to its unit's log. The Docker
library is slow to import, so ``docker_api.py`` is loaded only when an engine answers. Read ``client.py`` first.
"""
