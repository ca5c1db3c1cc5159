"""Proves that the engine can run a container.  It uses the image of pods, which needs no registry."""

from __future__ import annotations

from argosy_core.rules.unitfile.container import pods

from .engine.client import CHANGE_S_MAX, Engine, EngineUnavailable, Refused
from .networking import provide_pod_image

_CONTAINER = {
    "Image": pods.IMAGE,
    "Cmd": ["/bin/true"],
    "User": "65534:65534",
    "HostConfig": {
        "Binds": [f"{pods.PROGRAMS}:{pods.PROGRAMS}:ro"],
        "CapDrop": ["ALL"],
        "NetworkMode": "none",
        "ReadonlyRootfs": True,
        "SecurityOpt": ["no-new-privileges"],
    },
}


def run_throwaway(engine: Engine, name: str) -> str:
    """Run a container to its end and remove it; return why that has failed, or an empty string.  It blocks."""
    try:
        engine.remove(name, force=True)  # A crash may have left it.
        provide_pod_image(engine)
        container = engine.create(_CONTAINER, name)
        try:
            engine.start(container)
            status = engine.call(CHANGE_S_MAX, lambda client: client.wait(container, CHANGE_S_MAX))["StatusCode"]
        finally:
            engine.remove(container, force=True)
    except (EngineUnavailable, Refused) as error:
        return str(error)
    return f"/bin/true has exited with status {status}" if status else ""
