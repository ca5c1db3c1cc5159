"""Checks and makes the changes that commands of several subjects share.  It has no handlers.

``edits.py`` checks unit files, and changes stored units. It checks a change as a whole before it writes, commits
only if nobody else has changed the same units, and otherwise tries again. ``admission.py`` decides whether a long
operation, such as a deployment or a restore, may begin beside those that are running. Its conditions belong in the
transaction that begins the operation, so that two conflicting operations cannot both begin. The other files pin
pushed images by digest, protect the replicated storage, and record retirements. Read ``edits.py`` first.
"""
