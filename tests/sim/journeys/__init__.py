"""Journeys: random sequences of real commands, judged by a model of what the user has asked for.

Many faults need only three or four ordinary commands, but there are too many sequences to write by hand. The model
never reads the store, whose mistakes it would repeat. A step holds all its choices, so that any part of a journey can
be replayed; Hypothesis would shrink it with hundreds of runs, each of which costs seconds. The real programs of backups
run in greenlets, because with threads a seed would not determine the run.
"""
