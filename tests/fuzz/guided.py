"""Coverage-guided fuzzing: ``python -m tests.fuzz.guided --inputs 1000000``.

An input that breaks something is written to ``regressions/TARGET/``. Inputs that reached new lines are kept in
``.cache/fuzz/TARGET/``, from which the next run continues.
"""

from __future__ import annotations

import os
import sys
import time
from pathlib import Path

import atheris

from . import eager

eager.install()
with atheris.instrument_imports(
    include=["actors", "argosy", "argosy_core", "kernel", "transport"], enable_loader_override=False
):
    from .targets import REGRESSIONS, TARGETS, chosen

CORPUS = Path(".cache/fuzz")
#: The maximum size of an input in bytes. ``tests/test_cost_of_input.py`` measures the cost of long inputs.
INPUT_BYTES_MAX = 1024


def fuzz(name: str, inputs: int) -> None:
    """Fuzz one target, then exit the process, with an error if something broke."""
    corpus, found = CORPUS / name, REGRESSIONS / name
    for folder in (corpus, found):
        folder.mkdir(parents=True, exist_ok=True)
    for number, example in enumerate(TARGETS[name].examples()):
        (corpus / f"example-{number}").write_bytes(example)
    limits = [f"-max_len={INPUT_BYTES_MAX}", "-timeout=20", "-rss_limit_mb=1024", "-verbosity=0"]
    atheris.Setup(
        [sys.argv[0], *limits, f"-runs={inputs}", f"-artifact_prefix={found}/", str(corpus)], TARGETS[name].read
    )
    atheris.Fuzz()


def main() -> None:
    """Run each target in its own process, because the fuzzer does not return."""
    names, inputs = chosen(__doc__)
    broken = []
    for name in names:
        begun = time.monotonic()
        child = os.fork()
        if not child:
            fuzz(name, inputs)
        if os.waitpid(child, 0)[1]:
            broken.append(name)
        else:
            print(
                f"{name}: {inputs} guided inputs in {time.monotonic() - begun:.0f} s, all read or refused", flush=True
            )
    if broken:
        sys.exit(f"broken: {', '.join(broken)}; the inputs are in {REGRESSIONS}")


if __name__ == "__main__":
    main()
