"""Finds a cluster's troubles: applies the rules of ``argosy_core/rules/troubles/`` to what a voter knows.

A trouble is something that is wrong now, with its reason and its remedy. ``examiner.py`` tells which troubles one
stored record shows. ``index.py`` examines all records once, and afterwards only those that have changed, when
somebody asks. ``circumstances.py`` adds whether a trouble is planned, and ``incidents.py`` collects evidence of
common causes. ``doctor/`` has further checks, ``availability/`` tells whether applications would survive a loss,
and ``plans/`` warns before a deployment. Nothing here changes the store. Long searches must work in short turns, so
that the host goes on voting and renewing leases. Read ``examiner.py`` first.
"""
