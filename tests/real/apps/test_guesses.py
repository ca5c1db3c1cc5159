"""With Docker, PostgreSQL, Node and Python: each guess of a release, and the situation that looks like it.

The releases of all selected tests run side by side on one machine.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import pytest

from ..network.site import missing, running_site
from .starts import DEADLINE_S, NODE, PYTHON, Case, deploy_servers, release

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())
_AT_ONCE = 8
#: A deadline that a test never reaches.
_LONG_S = 300
_CHECK_OF_EITHER_PORT = "wget -qO- http://127.0.0.1:3300/ || wget -qO- http://127.0.0.1:3000/"
_WRITING_CHECK = "for n in 1 2 3; do date > $$(mktemp -p /data); done; wget -qO- http://127.0.0.1:3000/"


def given(**cases):
    return pytest.mark.parametrize("case", cases.values(), ids=list(cases))


@pytest.fixture(scope="module")
def releases(request, tmp_path_factory):
    items = [item for item in request.session.items if item.path == request.path]
    with running_site(tmp_path_factory.mktemp("starts"), voters=1, agents=0) as site:
        site.ok("--timeout", "150", "ingress", "enable")
        deploy_servers(site)
        with ThreadPoolExecutor(_AT_ONCE) as threads:
            yield {
                item.name: threads.submit(
                    release, site, item.callspec.id.replace("_", "-"), item.callspec.params["case"]
                )
                for item in items
            }
            threads.shutdown(cancel_futures=True)


@pytest.fixture
def outcome(request, releases, case):
    return releases[request.node.name].result()


def assert_live(outcome):
    assert (outcome.status, outcome.version) == (0, "new"), outcome.output


def assert_rolled_back(outcome, reason):
    assert (outcome.status, outcome.version) == (1, "old") and reason in outcome.output, outcome.output


def assert_ended_by_deadline(outcome):
    assert_rolled_back(outcome, f"did not become healthy within {DEADLINE_S} s")


@given(
    node_statement=Case(NODE, "untitled_backend statement"),
    python_statement=Case(PYTHON, "statement"),
    bulk_import=Case(PYTHON, "bulk_import"),
    unix_statement=Case(PYTHON, "statement", uses_unix_socket=True),
)
def test_an_unanswered_statement_is_work(outcome) -> None:
    """Without its backend's title, only the connection shows a statement, as with a database on another machine."""
    assert_live(outcome)


@given(idle_pool=Case(NODE, "connect hang", deadline=2 * DEADLINE_S))
def test_an_idle_pool_ends_at_the_deadline(outcome) -> None:
    assert_rolled_back(outcome, f"did not become healthy within {2 * DEADLINE_S} s")
    assert outcome.output.index("SIGNING_KEY is not set") < outcome.output.index("rolled back"), outcome.output


@given(log_server=Case(PYTHON, "log_lines"))
def test_a_log_server_owes_no_answer(outcome) -> None:
    assert_ended_by_deadline(outcome)


@given(tcp_exchange=Case(NODE, "exchange"), unix_exchange=Case(PYTHON, "exchange", uses_unix_socket=True))
def test_a_steady_exchange_is_work(outcome) -> None:
    assert_live(outcome)


@given(
    side_port=Case(NODE, "debugger_port exchange", "debugger_port", is_behind_proxy=True),
    unchecked_side_port=Case(NODE, "debugger_port exchange", "debugger_port", is_behind_proxy=True, check=""),
    public_side_port=Case(NODE, "metrics_port exchange", "metrics_port", is_behind_proxy=True),
    side_port_and_passing_check=Case(NODE, "debugger_port exchange", "debugger_port", check="true"),
)
def test_a_migration_beside_another_port_is_work(outcome) -> None:
    assert_live(outcome)


@given(
    heartbeat=Case(NODE, "heartbeat", has_own_database=True),
    tcp_keep_alives=Case(PYTHON, "keep_alives", has_own_database=True),
    unix_keep_alives=Case(PYTHON, "keep_alives", has_own_database=True, uses_unix_socket=True),
)
def test_slow_queries_that_change_nothing_are_no_work(outcome) -> None:
    """Only the database tells them from a paced migration. With one that is not asked, they get three deadlines."""
    assert_ended_by_deadline(outcome)


@given(retry_loop=Case(NODE, "retries"))
def test_a_retry_loop_ends_at_the_deadline(outcome) -> None:
    """The pool drops its connection after each error, so the sockets alone tell this from a migration."""
    assert_ended_by_deadline(outcome)


@given(sqlite=Case(PYTHON, "sqlite"), short_lived_children=Case(NODE, "conversion"))
def test_steady_writes_are_work(outcome) -> None:
    assert_live(outcome)


@given(log_files=Case(NODE, "logs_and_heartbeat_file"), writing_check=Case(NODE, "connect hang", check=_WRITING_CHECK))
def test_logs_a_heartbeat_file_and_the_writes_of_a_check_are_no_work(outcome) -> None:
    assert_ended_by_deadline(outcome)


@given(
    tcp_notice=Case(PYTHON, "computation_after_notice"),
    unix_notice=Case(NODE, "computation_after_notice", uses_unix_socket=True),
)
def test_a_busy_server_process_is_work(outcome) -> None:
    assert_live(outcome)


@given(busy_neighbor=Case(PYTHON, "wake_neighbor connect hang", has_neighbor=True))
def test_the_statements_and_writes_of_another_container_are_no_work(outcome) -> None:
    assert_ended_by_deadline(outcome)


@given(
    output=Case(NODE, "output", deadline=_LONG_S),
    cpu=Case(PYTHON, "computation", deadline=_LONG_S),
    connection=Case(NODE, "connect pause", deadline=_LONG_S),
)
def test_signs_of_life_outlast_a_failing_check(outcome) -> None:
    assert_live(outcome)


@given(silence=Case(NODE, "hang", deadline=_LONG_S))
def test_the_check_ends_a_silent_start(outcome) -> None:
    assert_rolled_back(outcome, "health check")
    assert "did not become healthy" not in outcome.output


@given(lock=Case(NODE, "alteration", "forgotten_transaction", _LONG_S, "start-first", path="/"))
def test_the_old_version_is_stopped_for_a_statement_that_blocks_its_visitors(outcome) -> None:
    assert_live(outcome)
    assert "kept waiting for its database" in outcome.output


@given(slow_requests=Case(NODE, "connect output", "slow_answers", _LONG_S, "start-first", path="/report"))
def test_slow_requests_beside_a_slow_boot_are_answered(outcome) -> None:
    assert_live(outcome)
    assert "kept waiting for its database" not in outcome.output and not outcome.failed_requests


@given(crash=Case(NODE, "crash", deadline=_LONG_S))
def test_two_exits_are_a_crash(outcome) -> None:
    assert_rolled_back(outcome, "two exits")


@given(stages=Case(NODE, "stages", "refuse_newer_data", _LONG_S))
def test_an_upgrade_that_exits_twice_goes_forward(outcome) -> None:
    assert_live(outcome)
    assert "the old version did not come back" in outcome.output


@given(
    mistyped_port=Case(NODE, "mistyped_port", check=_CHECK_OF_EITHER_PORT),
    polls_for_jobs=Case(NODE, "poll_for_jobs mistyped_port", check=_CHECK_OF_EITHER_PORT),
)
def test_a_port_that_was_served_must_open_again(outcome) -> None:
    assert_rolled_back(outcome, "nothing listens at port 3000")


@given(setup_page=Case(NODE, "setup_page", "setup_page", has_second_route=True, path="/"))
def test_a_closed_second_port_leaves_the_main_route_up(outcome) -> None:
    assert_rolled_back(outcome, "nothing listens at port 3001")
    assert not outcome.failed_requests


@given(
    loopback=Case(NODE, "loopback", deadline=_LONG_S, is_behind_proxy=True),
    unchecked_loopback=Case(NODE, "loopback", deadline=_LONG_S, is_behind_proxy=True, check=""),
)
def test_a_service_that_its_proxy_cannot_reach_is_rolled_back(outcome) -> None:
    assert_rolled_back(outcome, "loopback")


@given(
    no_port=Case(NODE, "no_port", is_behind_proxy=True, check="true"),
    unchecked_no_port=Case(NODE, "no_port", deadline=2 * DEADLINE_S, is_behind_proxy=True, check=""),
)
def test_a_service_that_its_proxy_needs_is_rolled_back_if_it_opens_no_port(outcome) -> None:
    assert_rolled_back(outcome, "nothing listens at port 3000")


@given(slow_check=Case(NODE, "", deadline=_LONG_S, check="sleep 3", check_timeout="1s", monitor=40, path="/"))
def test_a_check_that_is_only_slow_fails_no_release_and_no_request(outcome) -> None:
    """The engine calls the container unhealthy within its monitor time."""
    assert_live(outcome)
    assert not outcome.failed_requests


@given(endless_check=Case(NODE, "", deadline=_LONG_S, check="test $$VERSION = old || sleep 999", check_timeout="1s"))
def test_a_check_that_never_ends_fails_the_release_and_its_timeout_is_named(outcome) -> None:
    assert_rolled_back(outcome, "raise HealthTimeout=")


@given(server_errors=Case(NODE, "server_errors", check="", monitor=20, path="/"))
def test_a_version_that_answers_only_with_server_errors_is_rolled_back(outcome) -> None:
    assert_rolled_back(outcome, "only with server errors")


@given(
    errors_at_first=Case(NODE, "server_errors_at_first", deadline=_LONG_S, check="", monitor=10, path="/"),
    crawler=Case(NODE, "broken_page", check="", monitor=10, path="/feed"),
)
def test_server_errors_during_a_start_or_of_one_new_page_fail_no_release(outcome) -> None:
    assert_live(outcome)
