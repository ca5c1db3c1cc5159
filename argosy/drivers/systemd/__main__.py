"""Run by path, as ``python -I -S argosy/drivers/systemd LEASE_FILE GROUP FOLDER``: see
:mod:`argosy.drivers.systemd.fence`.
"""

import os
import sys

# the folder that holds ``runners``, last, instead of this one: its modules are known as argosy.drivers.systemd.*
sys.path[:] = [*sys.path[1:], os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))]

from argosy.drivers.systemd.fence import main  # noqa: E402 - it is found only now

if __name__ == "__main__":
    main()
