"""``python -m tests.interface``: add to the inventory what the code offers besides.  It removes nothing."""

from __future__ import annotations

import logging
import sys

from . import inventory
from .parts import PARTS, offered


def main() -> None:
    """Print the added lines; if the code breaks a recorded one, write nothing and exit with 1."""
    logging.disable()  # the simulated hosts
    lines = {line for part in PARTS for line in offered(part)}
    if broken := inventory.broken(inventory.read(), lines):
        sys.exit("\n".join([*broken, f"{inventory.INVENTORY.name} is unchanged: restore these first"]))
    for line in inventory.add(lines):
        print(f"+ {line}")


if __name__ == "__main__":
    main()
