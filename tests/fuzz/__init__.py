"""Fuzzing of everything that reads untrusted input: ``make fuzz INPUTS=1000000``.

``targets.py`` defines the targets and their permitted outcomes. Hypothesis (``inputs.py``) and a coverage-guided
fuzzer (``guided.py``) use the same targets. Inputs that once broke something are in ``regressions/TARGET/``;
``tests/test_fuzz.py`` replays them.
"""
