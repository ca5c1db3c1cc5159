"""Journeys: random sequences of real commands, judged by a model of what the user has asked for.

See docs/decisions/code.md#random-journeys.
"""
