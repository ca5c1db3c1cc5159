"""The check before a deployment: what would the new release destroy or expose that the live one has?  Pure.

Where the right result is clear, the translation simply produces it. A *harm* is what remains: a change that may be
intended, and that only the user can decide. ``check.py`` collects the harms, with one module for each kind. The cluster
lists them in a plan, and refuses a deployment that has not accepted them. Rollbacks and restores are never checked.
"""
