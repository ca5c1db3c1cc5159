"""The private names of Pykka that the runtime needs.  ``pyproject.toml`` allows only tested minor versions."""

from pykka._envelope import Envelope
from pykka._future import _Unset
from pykka._types import OptExcInfo
from pykka.messages import _ActorStop as ActorStop

__all__ = ["ActorStop", "Envelope", "OptExcInfo", "_Unset"]
