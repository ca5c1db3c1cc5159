"""The parts of ``argosy doctor`` that run in the client.

A host makes most of the checks. ``examination.py`` fetches its report, and adds the checks that the client drives,
such as whether the ingress is reachable from outside and when the user's certificate expires. If no host answers,
that is reported as a problem too. A check that could not be made counts as skipped, and never as passed.
``edits.py`` then turns advice about a Compose project into an override file, and ``trials.py`` tries a health check
in a running container before it is suggested. Read ``examination.py`` first. The command that prints the report is
in ``../commands/doctor.py``.
"""
