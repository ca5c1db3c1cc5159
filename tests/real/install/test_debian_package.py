"""The Debian package, on a machine with a real systemd."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from ...waiting import wait_until
from .. import booted, namespaces
from ..debian import DebianMachine, build_package, download
from ..namespaces import Network

_MISSING = booted.missing() or namespaces.missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

HEALTH = ("curl", "-s", "--max-time", "5", "http://127.0.0.1:4001/health")


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory that all machines see, with the package."""
    folder = tmp_path_factory.mktemp("shared")
    build_package(folder)
    return folder


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    made = Network(["founder", "other", "laptop", "second"], "10.78.0")
    try:
        made.open()
        yield made
    finally:
        made.close()


@contextmanager
def running(folder: Path, shared: Path, network: Network, name: str) -> Iterator[DebianMachine]:
    made = DebianMachine(folder, shared, network, name)
    try:
        made.start()
        yield made
    finally:
        made.end()


@pytest.fixture
def machine(tmp_path: Path, shared: Path, network: Network) -> Iterator[DebianMachine]:
    with running(tmp_path / "other", shared, network, "other") as made:
        yield made


@pytest.fixture(scope="module")
def founder(tmp_path_factory: pytest.TempPathFactory, shared: Path, network: Network) -> Iterator[DebianMachine]:
    """A cluster of one machine."""
    with running(tmp_path_factory.mktemp("machines") / "founder", shared, network, "founder") as made:
        made.ok("hostname", "founder")
        made.ok("dpkg", "-i", package_in(shared))
        found_cluster(made)
        yield made


def package_in(shared: Path) -> str:
    (package,) = shared.glob("*.deb")
    return str(package)


def found_cluster(machine: DebianMachine) -> None:
    settings = f'\nbootstrap = true\ntransport = "{machine.address}:7001"\n'
    machine.ok("sh", "-c", f"echo '{settings}' >> /etc/argosy/host.toml")
    machine.ok("systemctl", "enable", "--now", "argosy")
    wait_until("the host answers", lambda: '"health":"true"' in machine.run(*HEALTH).stdout)


def labels(founder: DebianMachine, name: str) -> dict[str, str]:
    """The labels of a machine, once it is ready."""
    rows = json.loads(founder.ok("argosy", "machine", "list", "--json"))
    return next((row["metadata"] for row in rows if row["name"] == name and row["state"] == "ready"), {})


def test_the_package_is_installed_used_and_removed(machine: DebianMachine, shared: Path) -> None:
    """No host starts before it has a cluster; data outlives the package, and is purged with it."""
    package = package_in(shared)
    machine.ok("dpkg", "-i", package)
    assert machine.run("systemctl", "is-active", "argosy").stdout == "inactive\n"
    assert machine.run("systemctl", "is-enabled", "argosy").stdout == "disabled\n"
    assert machine.ok("stat", "--format=%a", "/etc/argosy/host.toml") == "600\n"
    assert "drain" in machine.ok("zcat", "/usr/share/man/man1/argosy-machine.1.gz")
    words = "source /usr/share/bash-completion/completions/argosy; COMP_WORDS=(argosy mach); COMP_CWORD=1; _argosy_completion argosy; echo $COMPREPLY"
    assert machine.ok("bash", "-c", words) == "machine\n"

    found_cluster(machine)
    (member,) = machine.ok("argosy", "cluster", "status").splitlines()[2:3]
    assert f"{machine.address}:7001" in member
    machine.ok("argosy", "kv", "put", "/kept", "yes")

    machine.ok("dpkg", "-i", package)  # an upgrade restarts the host
    wait_until("the key is there", lambda: machine.run("argosy", "kv", "get", "/kept").stdout == "yes\n")

    machine.ok(
        "sh", "-c", "printf '[Service]\\nExecStart=/bin/sleep 1234\\nStateDirectory=rows\\n' > /tmp/sleeps.service"
    )
    machine.ok("argosy", "unit", "start", "/tmp/sleeps.service")
    machine.ok("pgrep", "-f", "sleep 1234")
    machine.ok("dpkg", "--remove", "argosy")
    wait_until("its units have ended", lambda: machine.run("pgrep", "-f", "sleep 1234").returncode == 1)
    assert machine.run(*HEALTH).returncode == 7, "nothing listens"
    machine.ok("test", "-e", "/var/lib/argosy/host.json", "-a", "-e", "/etc/argosy/host.toml")
    assert machine.run("test", "-e", "/opt/argosy").returncode == 1
    machine.ok("dpkg", "--purge", "argosy")
    machine.ok("test", "-d", "/var/lib/rows")
    for path in ("/var/lib/argosy", "/etc/argosy"):
        assert machine.run("test", "-e", path).returncode == 1, path


def test_a_purge_keeps_what_replicated_volumes_need(machine: DebianMachine, shared: Path) -> None:
    """With it, the machine returns to its cluster."""
    machine.ok("dpkg", "-i", package_in(shared))
    found_cluster(machine)
    machine.ok("argosy", "kv", "put", "/kept", "yes")
    machine.ok("systemctl", "stop", "argosy")
    keyring, settings = "/var/lib/argosy/storage-servers/any.0/keyring", machine.ok("cat", "/etc/argosy/host.toml")
    machine.ok("install", "-D", "/dev/null", keyring)
    assert "/var/lib/argosy is kept" in machine.ok("dpkg", "--purge", "argosy")
    machine.ok("test", "-e", keyring)
    machine.ok("dpkg", "-i", package_in(shared))
    assert machine.ok("cat", "/etc/argosy/host.toml") == settings
    machine.ok("systemctl", "start", "argosy")
    wait_until("the key is there", lambda: machine.run("argosy", "kv", "get", "/kept").stdout == "yes\n")


def install(machine: DebianMachine, shared: Path, name: str) -> None:
    """Install a Debian package and what it needs, on a machine that cannot reach an archive."""
    folder = shared / name
    if not folder.exists() and (error := download(folder, name)):
        pytest.skip(error)
    script = "mkdir -p /etc/default /etc/init.d /etc/pam.d; DEBIAN_FRONTEND=noninteractive dpkg -i $1/*.deb"
    machine.ok("sh", "-c", script, "sh", str(folder))


#: The modules that the user-data needs; others would configure a machine that this one is not.
CLOUD = """datasource_list: [NoCloud]
warnings: {dsid_missing_source: off}
cloud_init_modules: [write-files]
cloud_config_modules: [runcmd]
cloud_final_modules: [scripts-user]
system_info: {distro: debian, paths: {cloud_dir: /var/lib/cloud/, run_dir: /run/cloud-init/}}
"""
BOOT = "for stage in 'init --local' init 'modules --mode=config' 'modules --mode=final'; do cloud-init $stage; done"


def test_a_machine_joins_by_its_user_data(founder: DebianMachine, machine: DebianMachine, shared: Path) -> None:
    """With labels of its cloud; a second boot changes nothing."""
    install(machine, shared, "cloud-init")
    words = ("--role", "agent", "--metadata", "zone=mine", "--package", package_in(shared))
    text = founder.ok("argosy", "cluster", "user-data", *words)
    seed = shared / "seed"
    seed.mkdir()
    (seed / "user-data").write_text(text)
    (seed / "meta-data").write_text(
        "instance-id: i1\nlocal-hostname: other\nregion: north\navailability-zone: theirs\n"
    )
    (seed / "cloud.cfg").write_text(CLOUD)
    assert "Valid" in machine.ok("cloud-init", "schema", "-c", str(seed / "user-data"))
    machine.ok("hostname", "other")
    machine.ok("sh", "-c", "mkdir -p /var/lib/cloud/seed; cp -r $1 /var/lib/cloud/seed/nocloud", "sh", str(seed))
    machine.ok("cp", str(seed / "cloud.cfg"), "/etc/cloud/cloud.cfg")
    booted = machine.run("sh", "-c", BOOT)
    print(booted.stdout, booted.stderr)
    found = wait_until("it has joined", lambda: labels(founder, "other"))
    assert (found["zone"], found["region"]) == ("mine", "north")
    assert machine.ok("stat", "--format=%a", "/etc/argosy/host.toml") == "600\n"
    identity = machine.ok("cat", "/var/lib/argosy/host.json")
    machine.ok("sh", "-c", "rm -r /var/lib/cloud/instance*")
    machine.run("sh", "-c", BOOT)
    wait_until("the host answers", lambda: '"health":"true"' in machine.run(*HEALTH).stdout)
    assert machine.ok("cat", "/var/lib/argosy/host.json") == identity
    founder.ok("argosy", "machine", "remove", "--force", "other")


def allow_ssh(client: DebianMachine, server: DebianMachine, shared: Path) -> None:
    """Start sshd on one machine, and let root of another one log in."""
    if Path("/usr/sbin/sshd").exists():  # The server shares this machine's programs, but not its settings.
        server.ok("sh", "-ec", "mkdir -p /etc/ssh; touch /etc/ssh/sshd_config; ssh-keygen -A")
    else:
        install(server, shared, "openssh-server")
    client.ok("sh", "-c", "mkdir -m 700 /root/.ssh || exit 0; ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519")
    keys = client.ok("cat", "/root/.ssh/id_ed25519.pub")
    server.ok("sh", "-c", 'mkdir -m 700 /root/.ssh; echo "$1" > /root/.ssh/authorized_keys', "sh", keys)
    server.ok("sh", "-c", "echo 'root:*:19000::::::' > /etc/shadow")  # no password, and not locked
    server.ok("systemd-run", "-p", "RuntimeDirectory=sshd", "/usr/sbin/sshd", "-D", "-o", "UsePAM=no")
    scan = f"ssh-keyscan {server.address} | grep ssh- >> /root/.ssh/known_hosts"
    wait_until("sshd answers", lambda: client.run("sh", "-c", scan).returncode == 0)


def test_three_commands_lead_from_fresh_machines_to_a_service(
    machine: DebianMachine, shared: Path, network: Network, tmp_path: Path
) -> None:
    """The first one can be repeated, and never replaces the context of another cluster.

    As in a cloud, the laptop reaches the first machine only through NAT.
    """
    public = machine.address.rpartition(".")[0] + ".200"
    with (
        running(tmp_path / "laptop", shared, network, "laptop") as laptop,
        running(tmp_path / "second", shared, network, "second") as second,
    ):
        laptop.ok("dpkg", "-i", package_in(shared))
        for name, fresh in (("first", machine), ("second", second)):
            fresh.ok("hostname", name)
            allow_ssh(laptop, fresh, shared)
        for rule in (
            f"-t raw -A OUTPUT -d {machine.address} -j DROP",
            f"-t nat -A OUTPUT -d {public} -j DNAT --to-destination {machine.address}",
        ):
            subprocess.run(network.command("laptop", "iptables", *rule.split()), check=True)
        laptop.ok("sh", "-c", f"ssh-keyscan {public} >> /root/.ssh/known_hosts")
        add = ("argosy", "machine", "add", "--bootstrap", f"root@{public}", f"root@{second.address}")
        refused = laptop.run("env", "ARGOSY_CONTEXT=/etc/passwd", *add, "--package", package_in(shared))
        assert "belongs to another cluster" in refused.stderr
        done = laptop.run(*add, "--docker", "--ingress", "--package", package_in(shared), timeout=600)
        assert done.returncode == 0, done.stderr
        assert second.ok("curl", "-so/dev/null", "-w%{http_code}", f"http://{machine.address}/") == "404"
        laptop.ok("argosy", "unit", "submit", "/usr/share/doc/argosy/examples/hello@.service")
        assert laptop.ok("argosy", "unit", "start", "hello@{1..3}").count("running") == 3
        assert [row["name"] for row in json.loads(laptop.ok(*add, "--json"))] == ["first", "second"]
        assert f"{second.address}:7001" in laptop.ok("cat", "/root/.config/argosy/context.toml")
        assert laptop.ok("stat", "--format=%a", "/root/.config/argosy/context.toml") == "600\n"


def test_a_user_who_is_not_root_runs_the_demo_and_gets_the_examples(machine: DebianMachine, shared: Path) -> None:
    machine.ok("dpkg", "-i", package_in(shared))
    home = "/tmp/my home"
    machine.ok("install", "-d", "-o", "nobody", home)
    as_user = ("setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "env", "-C", home, f"HOME={home}")
    machine.ok(*as_user, "argosy", "examples")
    machine.ok(*as_user, "argosy", "unit", "verify", "examples/hello/hello@.service")
    done = machine.run(*as_user, "argosy", "demo", "--once", timeout=800)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "all steps passed" in done.stdout


def test_a_machine_is_added_over_ssh(founder: DebianMachine, machine: DebianMachine, shared: Path) -> None:
    """From another machine of the cluster, which assembles its own package; the command can be repeated."""
    machine.ok("hostname", "third")
    allow_ssh(founder, machine, shared)
    add = ("argosy", "machine", "add", f"root@{machine.address}")
    refused = founder.run(*add)
    assert (refused.returncode, "cannot download Python" in refused.stderr) == (1, True), refused.stderr
    shutil.copytree(booted.ROOT / ".cache/argosy/downloads", shared / "argosy/downloads")
    words = ("--role", "agent", "--metadata", "rack=7")
    done = founder.run("env", f"XDG_CACHE_HOME={shared}", *add, *words, "--storage", timeout=600)
    assert done.returncode == 0 and "installing Ceph" in done.stderr, done.stderr
    assert machine.ok("cat", "/opt/argosy/build") == founder.ok("cat", "/opt/argosy/build")
    assert labels(founder, "third") == {"rack": "7"}
    founder.ok("argosy", "unit", "submit", "/usr/share/doc/argosy/examples/hello@.service")
    founder.ok("argosy", "unit", "start", "hello@{1..3}")  # at most two on each machine
    host = machine.ok("systemctl", "show", "-p", "MainPID", "argosy")
    assert "third" in founder.ok(*add, *words)
    assert machine.ok("systemctl", "show", "-p", "MainPID", "argosy") == host
