"""Finds the hazards of which the plan of a deployment warns.

They are storage that several applications write to (``shared_data.py``), names that several claim in one network
(``shared_names.py``), data that a reboot would erase (``volatile_paths.py``), the machines' other networks
(``other_networks.py``), and the firewalls of VPN clients (``tunnels.py``). ``argosy doctor`` looks for all but the
last in what already runs. These checks change nothing. They warn, except that ``shared_data.py`` refuses a second
database server on the same data unless that is overridden. ``release_index.py`` saves them from parsing every
stored release. Read ``shared_names.py`` first.
"""
