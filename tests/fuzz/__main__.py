"""Fuzzing with Hypothesis: ``python -m tests.fuzz --inputs 100000``."""

from __future__ import annotations

import time

from .inputs import run
from .targets import chosen


def main() -> None:
    """Send generated inputs to each target that the command line selects."""
    names, inputs = chosen(__doc__)
    for name in names:
        begun = time.monotonic()
        run(name, inputs)
        print(f"{name}: {inputs} inputs in {time.monotonic() - begun:.0f} s, all read or refused", flush=True)


if __name__ == "__main__":
    main()
