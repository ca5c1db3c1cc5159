"""Argosy's pure core: everything here is decided without a clock, a disk, a network or an actor.

``store/`` is the replicated store, and ``rules/`` holds the records and decisions of all other features. They do not
import each other. Their functions get the time and the state as arguments and return what is to be done, so the same
input always gives the same result. The package ``actors`` collects that input and carries the results out.
"""
