"""Steers visitors to a machine through the APIs of clouds and DNS providers.

The actors decide which machines should get the traffic, and ``providers.py`` carries that out. It moves a floating
address at Hetzner or DigitalOcean, or changes DNS records through Lexicon, in a process with a time limit
(``__main__.py``). Lexicon's providers match names inexactly, so Argosy selects each record itself, and must change
no other. ``local.py`` makes every machine accept a floating address all the time, so a move needs nothing from its
new holder. Read ``providers.py`` first, and then ``zones.py``.
"""
