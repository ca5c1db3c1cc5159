"""The checks that ``argosy doctor`` makes beyond the list of present troubles.

Each file collects the facts of one subject, from the mirror of the store or by asking machines, and reports
problems with their remedies. Examples are unreachable hosts (``network.py``), missing backups and health checks
(``precautions.py``), and limits that are nearly reached (``limits.py``). A check changes nothing in the cluster. To
add one, write it here, and give it a row in a table of ``argosy/control/handlers/monitoring/doctor.py``. A check
that asks machines should be marked there as needing a leader, or it would delay the report of an outage. Read
``host_paths.py`` first, which is a short example.
"""
