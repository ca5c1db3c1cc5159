"""The scheduler, its view and its phases. Begin with ``scheduler.py``, and then read ``phases.py``."""
