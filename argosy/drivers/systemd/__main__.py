"""Starts the program in :mod:`argosy.drivers.systemd.fence`.

It is run by its path, as ``python -I -S argosy/drivers/systemd LEASE_FILE GROUP FOLDER``.
"""

import os
import sys

# The folder that holds the packages takes the place of this one, after the standard library.
sys.path[:] = [*sys.path[1:], os.path.abspath(os.path.join(__file__, "../../../.."))]

from argosy.drivers.systemd.fence import main  # noqa: E402 - it is found only now

if __name__ == "__main__":
    main()
