"""``argosy machine add``: installs a host on a Debian or Ubuntu machine over ssh, and lets it join.

Everything is done by the system's own ssh, so its configuration, keys and known hosts are in force.  What is secret
goes through the connection, never into a command line.
"""

from __future__ import annotations

import re
import shlex
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from argosy_core.rules import programs
from argosy_core.rules.cluster.firewall_commands import FirewallKind
from argosy_core.rules.cluster.user_data import (
    RECOMMENDED_PACKAGES,
    SETTINGS,
    Command,
    Invitation,
    install_command,
    network_installation,
)
from argosy_core.rules.storage.packages import PACKAGES
from argosy_core.rules.unitfile.execution import SEARCH_PATH
from kernel.util.documents import dump_toml, load_toml
from kernel.util.host_port import split_host_port
from transport import tls
from transport.local import MACHINE_SOCKET

#: Where the package is on the machine while it is installed.
_PACKAGE = "/var/cache/argosy/new.deb"
#: The context file that the first host writes.
_CONTEXT = "/var/lib/argosy/context.toml"
#: Lines of the host's log that an error shows.
_LOG_LINES = 5
#: Where the kernel has AppArmor, Docker starts no container without its parser, which it only recommends.
_ENGINE_PACKAGES = ("docker.io", "apparmor", "ca-certificates")
#: Runs a command without questions and without restarts of other services.  It survives the end of the connection.
_UNATTENDED = (
    *("env", "DEBIAN_FRONTEND=noninteractive", "NEEDRESTART_SUSPEND=1", "LC_ALL=C"),
    *("sh", "-c", 'said=$(setsid --wait "$@" 2>&1 </dev/null); status=$?; printf %s "$said"; exit $status', "sh"),
)
#: Characters of a server's own output that an error shows.
_ADVICE_CHARS_MAX = 300
_INTERFACE = re.compile(r"(\S+),([0-9a-f.:]+)")
_LOCKED = re.compile(r"Could not get lock .*|dpkg .*locked by .*")
#: Seconds between two attempts to get apt's locks.
_LOCK_POLL_S = 2.0
#: Sets $data to the host's data directory.  It needs no Python: the installed package may be broken.
FIND_DATA = r"""
data=$({ cat /etc/argosy/host.toml || sudo -n cat /etc/argosy/host.toml; } 2>/dev/null |
    sed -nE "s/^\s*[\"']?data-dir[\"']?\s*=\s*(\"([^\"]*)\"|'([^']*)').*/\2\3/p" | head -n 1)
data=${data:-/var/lib/argosy}
"""
#: Fixed text for the machine's shell, which prints a line for its name, its address, and each thing that it has.
_FACTS = """
say() { echo "argosy: $1"; }
say "$(uname -n)"
say "$(echo "$SSH_CONNECTION" | cut -d" " -f3)"
test "$(id -u)" = 0 && say root
sudo -n true 2>/dev/null && say sudo
command -v apt-get >/dev/null && say apt
{ command -v dockerd >/dev/null || test -x /usr/sbin/dockerd || test -S /run/docker.sock; } && say docker
grep -qs ^ENABLED=yes /etc/ufw/ufw.conf && say ufw
rules=$(PATH=$PATH:/usr/sbin:/sbin; iptables -S INPUT 2>/dev/null || sudo -n iptables -S INPUT 2>/dev/null)
echo "$rules" | grep -qE '^-(P INPUT DROP|A INPUT -j (DROP|REJECT))' && say iptables
test -e /etc/iptables/rules.v4 && say iptables-persistent
say "accepted=$(echo "$rules" | sed -nE '/^-A INPUT -j (DROP|REJECT)/q
    s,^-A INPUT -p (tcp|udp) .*--dport ([0-9]+) -j ACCEPT$,\\2/\\1,p' | tr '\\n' ' ')"
say "interfaces=$(ip -o address show scope global 2>/dev/null | awk '{ printf "%s,%s ", $2, $4 }')"
test -d /run/systemd/system && say systemd
case $(dpkg-query -Wf '${db:Status-Status}' argosy 2>/dev/null) in
half-*|unpacked) ;;
*) test -x /opt/argosy/bin/argosy && say installed ;;
esac
case $(dpkg-query -Wf '${db:Status-Status}' docker.io 2>/dev/null) in half-*|unpacked) say half-docker ;; esac
say "version=$(dpkg-query -Wf '${Version}' argosy 2>/dev/null)"
say "architecture=$(dpkg --print-architecture 2>/dev/null)"
say "glibc=$(getconf GNU_LIBC_VERSION 2>/dev/null | cut -d. -f2)"
say "free=$(df -Pk /opt / 2>/dev/null | awk 'NR == 2 { print $4 }')"
sockets=$(ss -Hltn 2>/dev/null) && say "ports=$(echo "$sockets" | awk '{ sub(/.*:/, "", $4); printf "%s ", $4 }')"
{ test -e "$data/host.json" || sudo -n test -e "$data/host.json"; } 2>/dev/null && say joined
member=$({ cat "$data/host.json" || sudo -n cat "$data/host.json"; } 2>/dev/null)
for key in cluster role; do say "$key=$(echo "$member" | sed -nE 's/.*"'$key'": *"([^"]*)".*/\\1/p')"; done
exit 0
"""
#: Takes an address, its host and its port for each connection to try, and prints the addresses that fail.
_CONNECTIONS = """
command -v bash >/dev/null && command -v timeout >/dev/null || exit 0
while [ $# -gt 0 ]; do
    { timeout 10 bash -c ': <"/dev/tcp/$0/$1"' "$2" "$3" 2>/dev/null || echo "argosy: $1"; } &
    shift 3
done
wait
"""
#: The fields of :class:`RemoteFacts` that are numbers, and their keys in the output of that script.
_NUMBERS = {"glibc_minor": "glibc", "free_mib": "free"}


class AddError(Exception):
    """The machine could not be added; the text says what is missing."""


@dataclass(frozen=True, slots=True)
class RemoteFacts:
    """What the probe script found on a machine."""

    name: str  # the name that its host will have
    found: frozenset[str]  # the keywords that the script printed
    address: str = ""  # at which ssh has reached it
    architecture: str = ""  # as Debian names it
    glibc_minor: int = 0
    free_mib: int = 0  # in /opt
    ports: frozenset[int] = frozenset()  # of TCP, on which something listens
    unknown: tuple[str, ...] = ()  # those of the last three fields whose probe has failed
    accepted: frozenset[str] = frozenset()  # the ports that rules of iptables open, such as 22/tcp
    interfaces: tuple[tuple[str, str], ...] = ()  # each global address, after the name of its interface
    version: str = ""  # of Argosy's package, as dpkg writes it
    cluster: str = ""  # the id of the one that it belongs to,
    role: str = ""  # and as what

    @property
    def firewall(self) -> FirewallKind | None:
        """The firewall that closes the machine's ports by default, if there is one."""
        if "ufw" in self.found:
            return FirewallKind.UFW
        if "iptables" not in self.found:
            return None
        return FirewallKind.SAVED_IPTABLES if "iptables-persistent" in self.found else FirewallKind.IPTABLES

    def missing(self, package: Path | None) -> list[str]:
        """What the machine lacks, a phrase for each; a package can always be assembled."""
        wanted = {
            "the user must be root, or use sudo without a password": not self.found.isdisjoint({"root", "sudo"}),
            "it is neither Debian nor Ubuntu: it has no apt-get": "apt" in self.found,
            "it is not running systemd": "systemd" in self.found,
        }
        return [phrase for phrase, is_there in wanted.items() if not is_there]


class Remote:
    """A machine that ssh reaches; all commands share one connection, so that a password is asked for once."""

    def __init__(self, destination: str) -> None:
        self.destination = destination
        self.is_closed = False
        self._sudo: Command = ()
        self._folder = tempfile.TemporaryDirectory(prefix="argosy-ssh-")
        control = f"{self._folder.name}/socket"  # short: macOS allows 104 bytes, and has long temporary folders
        options = ("ControlMaster=auto", f"ControlPath={control}", "ControlPersist=600", "ServerAliveInterval=10")
        self._ssh = ("ssh", *(word for option in options for word in ("-o", option)))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.is_closed = True
        subprocess.run([*self._ssh, "-O", "exit", "--", self.destination], capture_output=True, check=False)
        self._folder.cleanup()

    def facts(self) -> RemoteFacts:
        """Probe the machine."""
        done = self._run(FIND_DATA + _FACTS)
        found = _marked(done.stdout)
        if done.returncode or len(found) < 2:
            raise AddError(f"{self.destination}: ssh ended with status {done.returncode}{_advice(done.stdout)}")
        self._sudo = () if "root" in found[2:] else ("sudo", "-n")
        values = dict(line.split("=", 1) for line in found[2:] if "=" in line)
        unknown = [field for field, key in _NUMBERS.items() if not values[key].isdecimal()]
        glibc, free_kib = (0 if field in unknown else int(values[key]) for field, key in _NUMBERS.items())
        return RemoteFacts(
            name=found[0].partition(".")[0],
            found=frozenset(line for line in found[2:] if "=" not in line),
            address=found[1],
            architecture=values["architecture"],
            glibc_minor=glibc,
            free_mib=free_kib // 1024,
            ports=frozenset(int(port) for port in values.get("ports", "").split() if port.isdigit()),
            unknown=(*unknown, *(() if "ports" in values else ("ports",))),
            accepted=frozenset(values.get("accepted", "").split()),
            interfaces=tuple(_INTERFACE.findall(values.get("interfaces", ""))),
            version=values.get("version", ""),
            cluster=values.get("cluster", ""),
            role=values.get("role", ""),
        )

    def versions(self) -> dict[str, str]:
        """By name, the versions of the outside programs; empty for those that are missing."""
        lines = (
            f'said=$({shlex.join(one.command)} 2>&1) && echo "argosy: {one.name}=$said"' for one in programs.PROGRAMS
        )
        output = self.call(("sh", "-c", "\n".join((f"PATH={SEARCH_PATH}", *lines, "exit 0"))))
        found = (line.partition("=") for line in _marked(output))
        return {name: programs.version_in(text) for name, _, text in found}

    def unreachable(self, addresses: Sequence[str]) -> list[str]:
        """Return those of some TCP addresses to which the machine cannot connect."""
        words = [str(word) for address in addresses for word in (address, *split_host_port(address))]
        return sorted(_marked(self.call(("sh", "-c", _CONNECTIONS, "sh", *words))))

    def host_name(self) -> str:
        """The name or address to which ssh connects, after its configuration is applied."""
        settings = subprocess.check_output(["ssh", "-GT", "--", self.destination], text=True)
        return next(line.split()[1] for line in settings.splitlines() if line.startswith("hostname "))

    def call(self, command: Command, data: bytes = b"") -> str:
        """Run a program as root, with its input; its output, or an :class:`AddError` with the end of it."""
        done = self._run(shlex.join((*self._sudo, *command)) + " 2>&1", data)
        if done.returncode:
            shown = shlex.join(command).removeprefix(f"{shlex.join(_UNATTENDED)} ")
            raise AddError(f"{self.destination}: '{shown}' failed: {done.stdout.strip()[-1000:]}")
        return done.stdout

    def write(self, path: str, data: bytes) -> None:
        """Write a file that only root can read."""
        self.call(("sh", "-c", 'umask 077; mkdir -p "${1%/*}"; rm -f "$1"; cat > "$1"', "sh", path), data)

    def _run(self, text: str, data: bytes = b"") -> subprocess.CompletedProcess[str]:
        """Errors and questions of ssh itself go to the terminal."""
        if self.is_closed:
            raise AddError(f"{self.destination}: the command was interrupted")
        argv = [*self._ssh, "--", self.destination, text]
        done = subprocess.run(argv, input=data, stdout=subprocess.PIPE, check=False)
        return subprocess.CompletedProcess(argv, done.returncode, done.stdout.decode(errors="replace"))


def install_programs(remote: Remote, report: Callable[[str], None]) -> None:
    """Install what the network, names, the ingress and backups need; a host runs without it."""
    report("installing the programs for the network, the ingress and backups")
    try:
        _apt(remote, network_installation(), report)
    except AddError as error:
        if remote.is_closed:
            raise
        report(
            f"warning: {str(error).splitlines()[-1]}; for the private network, the ingress and backups, "
            f"run there: apt-get install {' '.join(RECOMMENDED_PACKAGES)}"
        )


def install(remote: Remote, package: Path, report: Callable[[str], None]) -> None:
    """Copy the package to the machine, and install it with its programs."""
    install_programs(remote, report)  # first: it also waits for an interrupted command that still reads its copy
    report(f"installing {package.name}")
    remote.write(_PACKAGE, package.read_bytes())
    _apt(remote, install_command("--reinstall", "--allow-downgrades", _PACKAGE), report)
    remote.call(("rm", _PACKAGE))


def install_engine(remote: Remote, facts: RemoteFacts, report: Callable[[str], None]) -> None:
    """Install the distribution's Docker, unless the machine has one: apt would remove that of another source."""
    if "docker" not in facts.found or "half-docker" in facts.found:
        report("installing Docker")
        _apt(remote, install_command("--no-upgrade", *_ENGINE_PACKAGES), report)
    probe = 'test ! -x /usr/sbin/dockerd || command -v docker || echo "argosy: missing"'
    if _marked(remote.call(("sh", "-c", probe))):  # since Debian 13, it is a package of its own
        report("installing the docker command")
        _apt(remote, install_command("docker-cli"), report)


def install_storage(remote: Remote, report: Callable[[str], None]) -> None:
    """Install the distribution's Ceph, with the FUSE clients for a kernel that lacks its own."""
    report("installing Ceph")
    _apt(remote, install_command("--no-upgrade", *PACKAGES), report)


def _apt(remote: Remote, command: Command, report: Callable[[str], None]) -> None:
    try:
        _when_unlocked(remote, command, report)
    except AddError as error:  # perhaps for a package that the machine's lists do not have yet
        if "dpkg was interrupted" in str(error):
            _when_unlocked(remote, ("dpkg", "--force-confold", "--configure", "--pending"), report)
        try:
            _when_unlocked(remote, ("apt-get", "update", "-q"), report)
        except AddError as stale:  # one broken source fails it, although the others were read
            if not remote.is_closed:
                report(f"warning: apt-get update: {str(stale).splitlines()[-1]}")
        _when_unlocked(remote, command, report)


def _when_unlocked(remote: Remote, command: Command, report: Callable[[str], None]) -> None:
    """Run apt or dpkg once no other does; apt's own option waits for only one of its three locks."""
    has_reported = False
    while True:
        try:
            remote.call((*_UNATTENDED, *command))
            return
        except AddError as error:
            if not (held := _LOCKED.search(str(error))):
                raise
            if not has_reported:
                report(f"waiting for another installation to end, or for Ctrl-C: {held[0]}")
        has_reported = True
        time.sleep(_LOCK_POLL_S)


def start(remote: Remote, invitation: Invitation | None) -> None:
    """Start its host, with settings by which it joins; None for one that belongs to the cluster."""
    if invitation is None:
        remote.call(("systemctl", "enable", "--now", "argosy"))
        return
    for command in invitation.prerequisites():
        remote.call(command)
    for path, text in invitation.files().items():
        remote.write(path, text.encode())
    for service in invitation.services():
        remote.call(("systemctl", "enable", service))
        remote.call(("systemctl", "restart", service))  # it may run with the settings of an earlier attempt


def configured_name(remote: Remote) -> str:
    """Return the name in a machine's ``host.toml``, or an empty string."""
    return str(read_settings(remote).get("name", ""))


def read_settings(remote: Remote) -> dict[str, Any]:
    """Return the content of its host's configuration file."""
    output = remote.call(("sh", "-c", 'sed "s/^/argosy: /" "$1" && echo', "sh", SETTINGS))
    try:
        return load_toml("\n".join(_marked(output)))
    except ValueError as error:
        raise AddError(f"{remote.destination}: {SETTINGS}: {error}") from None


def rejoin(remote: Remote, invitation: Invitation) -> None:
    """Restart the host of a replaced cluster with its own settings, and with the token that makes it rejoin."""
    settings = read_settings(remote) | {"join": invitation.members, "token": invitation.token}
    settings.pop("bootstrap", None)
    remote.write(f"{SETTINGS}.new", dump_toml(settings).encode())
    remote.call(("mv", f"{SETTINGS}.new", SETTINGS))
    remote.call(("systemctl", "enable", "argosy"))
    remote.call(("systemctl", "restart", "argosy"))


def fetch_context(remote: Remote, path: Path, seconds: float) -> None:
    """Copy the administrator's context file from the machine that creates the cluster, once its host is up."""
    probe = ("sh", "-c", 'test -S "$1" -a -e "$2" && echo "argosy: up"; exit 0', "sh", str(MACHINE_SOCKET), _CONTEXT)
    await_ready(remote, lambda: "argosy: up" in remote.call(probe), seconds)
    output = remote.call(("sed", "s/^/argosy: /", _CONTEXT))
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    tls.write_private(path, "".join(f"{line}\n" for line in _marked(output)).encode())


def _marked(output: str) -> list[str]:
    """Our own lines in the output of a command; sudo and the shell's startup files may print others."""
    return [line.removeprefix("argosy: ") for line in output.splitlines() if line.startswith("argosy: ")]


def _advice(output: str) -> str:
    """Quote what a server has printed instead of running the probe, such as the user to log in as."""
    lines = [line for line in output.splitlines() if not line.startswith("argosy: ")]
    text = " ".join("".join(filter(str.isprintable, " ".join(lines))).split())
    return f"; the server says: {text[-_ADVICE_CHARS_MAX:]}" if text else ""


def await_ready(remote: Remote, is_ready: Callable[[], bool], seconds: float) -> None:
    """Wait until the cluster has the machine; raises an :class:`AddError` with the end of its host's log."""
    until = time.monotonic() + seconds
    while not is_ready():
        if time.monotonic() > until:
            log = remote.call(("journalctl", "--unit=argosy", "--output=cat", "--no-pager", f"--lines={_LOG_LINES}"))
            raise AddError(f"{remote.destination} has not joined within {seconds:.0f} s; its host says:\n{log.strip()}")
        time.sleep(0.2)
