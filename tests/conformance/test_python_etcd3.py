"""Runs the tests of python-etcd3, a gRPC client of the v3 API, against one of three members.

The suite stops two of the members, which it finds by the names that it expects them to have.
"""

from __future__ import annotations

from pathlib import Path

from . import environment, suite
from .servers import debian_program
from .test_etcd3gw import running

TESTS = 75
#: Tests that also fail against a real etcd 3.4, or that need something outside the API, with the reason.
LEFT_OUT = {
    "TestAlarms": "asks at etcd's default port, whatever it is told; and no alarm is raised by hand here",
    "test_compact": "asks at etcd's default port, whatever it is told",
    "test_user_pwd_auth": "needs a program that types, of a package that it does not name",
    "test_snapshot": "reads the snapshot as a file of bbolt, which ours is not",
}


def test_python_etcd3_cannot_tell_us_from_etcd(tmp_path: Path) -> None:
    """All others, unchanged, and none of them skipped."""
    debian_program("etcdctl")
    home = environment.python_of_suites(environment.REQUIREMENTS_OF_V3).parent.parent
    (package,) = home.glob(f"lib/python*/site-packages/{environment.V3_SUITE}")
    (tmp_path / "tests").symlink_to(package)  # where it looks for certificates
    with running(tmp_path, environment.variables(tmp_path), stem="pifpaf", first=0) as members:
        variables = environment.variables(
            tmp_path, PYTHON_ETCD_HTTP_URL=members[0].client, TEST_ETCD_VERSION="v3.4.23", ETCDCTL_API="3"
        )
        verdict = suite.run(
            environment.V3_SUITE,
            tmp_path,
            variables,
            environment.REQUIREMENTS_OF_V3,
            "-p",
            "no:hypothesispytest",
            "-k",
            " and ".join(f"not {name}" for name in LEFT_OUT),
        )
    suite.assert_all_passed(verdict, TESTS)
