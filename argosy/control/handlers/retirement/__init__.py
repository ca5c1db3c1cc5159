"""The commands that plan, begin and carry out the retirement of a machine.

Start reading at ``steps.py``; docs/decisions/hosts.md#the-leader-retires-a-machine explains the design.
"""
