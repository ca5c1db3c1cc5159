"""Finds out from HAProxy's counters and its log of requests whether routes fail their visitors.

Actors pass in successive readings, and these rules compare them. They judge the requests of real visitors, and send
no probes. ``server_errors.py`` and ``silent_routes.py`` find routes that answer only with errors or not at all, and
``silence.py`` finds such silent instances on stalled machines. During a release, ``hangs.py`` and ``lapses.py``
tell whether it has broken a site. ``gaps.py`` measures how long visitors waited or were refused, and
``interruptions.py`` sums that up over all ingress machines. Read ``server_errors.py`` first.
"""
