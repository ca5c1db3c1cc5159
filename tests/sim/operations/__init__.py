"""One table of tests that crosses planned operations, kinds of sites and conditions.

``operations.py``, ``sites.py`` and ``conditions.py`` each have one dimension, and ``outcomes.py`` has the limits. See
docs/internals/simulation.md#the-table-of-operations.
"""
