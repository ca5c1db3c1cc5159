"""Names the endpoint at which a container finds the store. It imports nothing, so that ``etcd`` starts quickly."""

from __future__ import annotations

#: The address in the container. Its port is not 2379 or 4001, which the container's own program may need.
ADDRESS = ("127.0.0.1", 14001)
ENDPOINT = f"http://{ADDRESS[0]}:{ADDRESS[1]}"
