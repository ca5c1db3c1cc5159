"""The parts of the scheduler's view, one for each subject. Read ``../view_index.py`` first, which keeps them in step.

No index refers to another one in this folder. Each states beside its fields what holds for them.
"""
