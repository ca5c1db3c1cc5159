"""What all commands have in common for a person who types them: familiar names, durations and the help.

Before click parses a command line, ``rewriting.py`` moves the global options to the front, and replaces the names
from Docker and other tools that ``familiar.py`` lists. It changes only words that click would refuse, so a valid
command line keeps its meaning. ``loading.py`` lets a group import a command only when it is used. The top-level
help and the shell's completion list commands from ``summaries.tsv``, without importing them. ``make reference``
writes that file, and a test fails when it is outdated. Read ``rewriting.py`` first.
"""
