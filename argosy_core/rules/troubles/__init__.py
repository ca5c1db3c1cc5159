"""What is wrong with a cluster now: the rules that ``argosy doctor``, the console and notifications share.

A trouble is something that is wrong now, with its reason and its remedy. Advice concerns only a risk, and sends no
notification. Callers gather the facts, and the functions in ``applications/``, ``data/``, ``infrastructure/`` and
``failover/`` judge them. ``planned.py`` excuses what planned work explains, usually for a limited time.
``incidents.py`` groups troubles under a common cause, and ``report.py`` collects the doctor's report. A trouble
keeps its id for as long as it lasts. A new kind of trouble needs a row in ``kinds.py``, and any other finding one
in ``costs.py``; ``advice.py`` and ``production.py`` have examples. Read ``trouble.py`` first.
"""
