"""[Container]: what each of Quadlet's keys becomes, what is refused, and the messages."""

from __future__ import annotations

import pytest

from argosy_core.rules.container import arguments
from argosy_core.rules.unitfile.container import engine_keys, keys, section
from argosy_core.rules.unitfile.container.section import ContainerSpec

from .requests import body, host, load, problems, warnings

QUADLET = set(
    """Image Rootfs Pull Retry RetryDelay AutoUpdate Exec Entrypoint WorkingDir RunInit ContainerName
    ServiceName Annotation Label Environment EnvironmentFile EnvironmentHost HttpProxy Secret Timezone User
    Group GroupAdd UserNS UIDMap GIDMap SubUIDMap SubGIDMap RemapUsers RemapUid RemapGid RemapUidSize Network
    NetworkAlias PublishPort ExposeHostPort HostName AddHost IP IP6 DNS DNSOption DNSSearch Volume Mount Tmpfs
    ReadOnly ReadOnlyTmpfs ShmSize VolatileTmp Memory PidsLimit Ulimit CgroupsMode AddDevice Sysctl
    AddCapability DropCapability NoNewPrivileges SeccompProfile AppArmor Mask Unmask SecurityLabelDisable
    SecurityLabelFileType SecurityLabelLevel SecurityLabelNested SecurityLabelType HealthCmd HealthInterval
    HealthTimeout HealthRetries HealthStartPeriod HealthOnFailure HealthLogDestination HealthMaxLogCount
    HealthMaxLogSize HealthStartupCmd HealthStartupInterval HealthStartupRetries HealthStartupSuccess
    HealthStartupTimeout Notify StopSignal StopTimeout ReloadCmd ReloadSignal Pod StartWithPod LogDriver LogOpt
    PodmanArgs GlobalArgs ContainersConfModule""".split()
)


def spec(*lines: str) -> ContainerSpec:
    found = load(*lines).container
    assert found is not None
    return found


def refusal(line: str) -> str:
    ((_, text),) = problems(line)
    return text


def test_every_key_of_quadlet_is_handled() -> None:
    """Honoured, refused with a reason, or ignored with a reason; no key is both."""
    assert {*keys.KEYS, *keys.IGNORED, *keys.TRANSLATED} == QUADLET | engine_keys.KEYS.keys()
    assert not set(keys.KEYS) & set(keys.IGNORED)


@pytest.mark.parametrize("key", sorted(keys.REFUSED))
def test_unsupported_keys_are_refused_with_the_reason(key: str) -> None:
    """Never silently."""
    assert refusal(f"{key}=x") == f"is not supported: {keys.REFUSED[key]}"
    assert not problems(f"{key}=x", f"{key}=")


def test_a_minimal_container() -> None:
    """Only what Argosy itself decides is added."""
    assert body() == {
        "Image": "docker.io/library/nginx:1.27",
        "Env": [],
        "Labels": {"argosy.unit": "web.service", "argosy.generation": "0"},
        "StopTimeout": 10,
        "AttachStdin": False,
        "AttachStdout": False,
        "AttachStderr": False,
        "Tty": False,
        "OpenStdin": False,
        "HostConfig": {
            "NetworkMode": "default",
            "PidsLimit": 2048,
            "RestartPolicy": {"Name": "no", "MaximumRetryCount": 0},
            "LogConfig": {"Type": "json-file", "Config": {"max-size": "10m", "max-file": "3"}},
        },
    }


def test_the_process() -> None:
    """Exec is split and its variables replaced as in ExecStart; the image's own variables stay its own."""
    found = body(
        "Exec=serve --port ${PORT} 'a b' $LIST",
        'Entrypoint=["/bin/sh", "-c"]',
        "User=app",
        "Group=staff",
        "WorkingDir=/srv",
        "HostName=web",
        "RunInit=yes",
        "GroupAdd=audio 27",
        "StopSignal=QUIT",
        "StopTimeout=30",
        'Environment=A=1 "B=two words"',
        'Label=tier=front "d=x y"',
        "[Service]\nEnvironment=LIST='x y' A=0\n[X-Argosy]\nPort=http",
    )
    assert found["Cmd"] == ["serve", "--port", "31000", "a b", "x", "y"]
    assert found["Entrypoint"] == ["/bin/sh", "-c"]
    assert found["Env"] == ["PORT_HTTP=31000", "PORT=31000", "A=1", "B=two words"]
    assert (found["User"], found["WorkingDir"], found["Hostname"]) == ("app:staff", "/srv", "web")
    assert (found["StopSignal"], found["StopTimeout"]) == ("SIGQUIT", 30)
    assert found["Labels"] == {"argosy.unit": "web.service", "argosy.generation": "0", "tier": "front", "d": "x y"}
    assert found["HostConfig"]["Init"] is True
    assert found["HostConfig"]["GroupAdd"] == ["audio", "27"]


def test_an_entrypoint_may_be_a_list_in_json() -> None:
    """As Podman takes it."""
    assert body('Entrypoint=["/bin/a b", "-c"]')["Entrypoint"] == ["/bin/a b", "-c"]
    assert body("Entrypoint=top -b")["Entrypoint"] == ["top -b"]
    assert "the name of one program" in warnings("Entrypoint=top -b")[0]
    assert body("Entrypoint=")["Entrypoint"] == [""]


def test_an_empty_assignment_resets_a_list() -> None:
    """As everywhere in unit files."""
    found = spec(
        "Volume=/a:/a",
        "Volume=/anonymous",
        "Volume=",
        "Volume=data:/b",
        "Mount=type=tmpfs,target=/t",
        "Mount=",
        "PublishPort=80:80",
        "PublishPort=",
        "AddCapability=CHOWN",
        "AddCapability=",
        "Environment=A=1",
        "Environment=",
        "DNS=1.1.1.1",
        "DNS=",
        "Tmpfs=/t",
        "Tmpfs=",
        "Ulimit=core=0",
        "Ulimit=",
        "Network=host",
        "Network=",
        "EnvironmentFile=/e",
        "EnvironmentFile=",
        "Label=a=b",
        "Label=",
        "AddHost=a:1.1.1.1",
        "AddHost=",
    )
    assert found.binds == ["data:/b"]
    for attribute in (
        "volumes",
        "anonymous_volumes",
        "mounts",
        "publish",
        "add_capabilities",
        "environment",
        "dns",
        "tmpfs",
        "ulimits",
        "networks",
        "environment_files",
        "labels",
        "hosts",
    ):
        assert not getattr(found, attribute), attribute


def test_volumes() -> None:
    """A path is a mount, whose source must be there; a name, and what is relabelled, is a bind."""
    found = body("Volume=/srv/a:/a:ro,rslave", "Volume=data:/b:nocopy", "Volume=/c", "Volume=/d:/d:Z")
    assert found["HostConfig"]["Mounts"] == [
        {"Type": "bind", "Source": "/srv/a", "Target": "/a", "ReadOnly": True, "BindOptions": {"Propagation": "rslave"}}
    ]
    assert found["HostConfig"]["Binds"] == ["data:/b:nocopy", "/d:/d:Z"]
    assert found["Volumes"] == {"/c": {}}


def test_mounts() -> None:
    """bind, volume and tmpfs, in Podman's spellings."""
    found = host(
        "Mount=type=bind,src=/srv,dst=/a,ro",
        "Mount=type=tmpfs,destination=/t,tmpfs-size=64M,tmpfs-mode=1777",
        "Mount=type=volume,source=data,target=/v",
        "Tmpfs=/run:size=10m",
        "Tmpfs=/tmp",
    )
    assert found["Mounts"] == [
        {"Type": "bind", "Target": "/a", "ReadOnly": True, "Source": "/srv"},
        {"Type": "volume", "Target": "/v", "ReadOnly": False, "Source": "data"},
    ]
    assert found["Tmpfs"] == {"/t": "size=67108864,mode=1777,exec", "/run": "size=10m,exec", "/tmp": "exec"}


def test_a_read_only_container_gets_temporary_file_systems() -> None:
    """ReadOnlyTmpfs=yes is Podman's default; what is mounted there otherwise stays."""
    assert host("ReadOnly=yes", "Volume=/srv:/run")["Tmpfs"] == {"/tmp": "exec", "/var/tmp": "exec"}
    found = host("ReadOnly=yes", "ReadOnlyTmpfs=no")
    assert found["ReadonlyRootfs"] is True
    assert "Tmpfs" not in found


def test_ports() -> None:
    """With an address, a protocol, a range, or none on the machine's side."""
    found = body(
        "PublishPort=8080:80",
        "PublishPort=127.0.0.1:53:53/udp",
        "PublishPort=[::1]:9000-9001:90-91",
        "PublishPort=443",
        "ExposeHostPort=7000-7001",
    )
    assert found["HostConfig"]["PortBindings"] == {
        "80/tcp": [{"HostIp": "", "HostPort": "8080"}],
        "53/udp": [{"HostIp": "127.0.0.1", "HostPort": "53"}],
        "90/tcp": [{"HostIp": "::1", "HostPort": "9000"}],
        "91/tcp": [{"HostIp": "::1", "HostPort": "9001"}],
        "443/tcp": [{"HostIp": "", "HostPort": ""}],
    }
    assert sorted(found["ExposedPorts"]) == ["443/tcp", "53/udp", "7000/tcp", "7001/tcp", "80/tcp", "90/tcp", "91/tcp"]


@pytest.mark.parametrize(
    ("name", "number"), [("http", 31000), ("PORT", 31000), ("admin", 31001), ("${PORT_ADMIN}", 31001)]
)
def test_a_published_port_may_be_one_of_the_units_own(name: str, number: int) -> None:
    """By the name of its Port=, or of the variable it is told in."""
    found = host(f"PublishPort={name}:80", "[X-Argosy]\nPort=http admin")
    assert found["PortBindings"] == {"80/tcp": [{"HostIp": "", "HostPort": str(number)}]}


def test_publishing_an_unknown_port_name_is_refused() -> None:
    """Said when the numbers are known."""
    assert problems("PublishPort=htp:80") == [("PublishPort", "names htp, but the unit has no such Port=")]
    found = spec("PublishPort=htp:80", "[X-Argosy]\nPort=htp")
    assert found.named_ports() == ["htp"]
    with pytest.raises(ValueError, match="unknown Port= 'htp'; .X-Argosy. has: http"):
        arguments.create_arguments(found, "web.service", {}, {}, {"http": 1})


def test_network() -> None:
    """One network; names, name servers and hosts."""
    found = host(
        "Network=front",
        "DNS=192.0.2.1",
        "DNSOption=ndots:2",
        "DNSSearch=a.example b.example",
        "AddHost=db:192.0.2.7",
        "AddHost=up:host-gateway",
    )
    assert found["NetworkMode"] == "front"
    assert (found["Dns"], found["DnsOptions"]) == (["192.0.2.1"], ["ndots:2"])
    assert found["DnsSearch"] == ["a.example", "b.example"]
    assert found["ExtraHosts"] == ["db:192.0.2.7", "up:host-gateway"]


def test_limits_and_privileges() -> None:
    """Sizes in base 1024, capabilities in either spelling."""
    found = host(
        "Memory=512M",
        "PidsLimit=-1",
        "Ulimit=nofile=1024:2048",
        "Ulimit=core=-1",
        "ShmSize=64m",
        "AddCapability=NET_ADMIN cap_sys_time",
        "DropCapability=all",
        "AddDevice=/dev/fuse",
        "AddDevice=/dev/a:/dev/b:r",
        "Sysctl=net.core.somaxconn=1024",
        "NoNewPrivileges=yes",
        "SeccompProfile=/etc/seccomp.json",
        "AppArmor=strict",
        "SecurityLabelType=spc_t",
    )
    assert (found["Memory"], found["PidsLimit"], found["ShmSize"]) == (512 * 1024**2, -1, 64 * 1024**2)
    assert found["Ulimits"] == [
        {"Name": "nofile", "Soft": 1024, "Hard": 2048},
        {"Name": "core", "Soft": -1, "Hard": -1},
    ]
    assert found["CapAdd"] == ["CAP_NET_ADMIN", "CAP_SYS_TIME"]
    assert found["CapDrop"] == ["ALL"]
    assert found["Devices"] == [
        {"PathOnHost": "/dev/fuse", "PathInContainer": "/dev/fuse", "CgroupPermissions": "rwm"},
        {"PathOnHost": "/dev/a", "PathInContainer": "/dev/b", "CgroupPermissions": "r"},
    ]
    assert found["Sysctls"] == {"net.core.somaxconn": "1024"}
    assert found["SecurityOpt"] == [
        "no-new-privileges",
        "seccomp=/etc/seccomp.json",
        "apparmor=strict",
        "label=type:spc_t",
    ]
    assert host("SecurityLabelDisable=yes")["SecurityOpt"] == ["label=disable"]


def test_limits_of_the_service_section_reach_the_container() -> None:
    """The loader hands over OOMScoreAdjust= and CPUQuota= of [Service]."""
    found = spec()
    found.oom_score_adjust, found.nano_cpus = -500, 200_000_000
    made = arguments.create_arguments(found, "web.service", {}, {}, {})["HostConfig"]
    assert (made["OomScoreAdj"], made["NanoCpus"]) == (-500, 200_000_000)


def test_health() -> None:
    """Times in the engine's nanoseconds; without a command the image's own is run."""
    found = body(
        "HealthCmd=curl -f http://localhost || exit 1",
        "HealthInterval=5s",
        "HealthTimeout=500ms",
        "HealthRetries=2",
        "HealthStartPeriod=1min",
    )
    assert found["Healthcheck"] == {
        "Test": ["CMD-SHELL", "curl -f http://localhost || exit 1"],
        "Interval": 5 * 10**9,
        "Timeout": 5 * 10**8,
        "Retries": 2,
        "StartPeriod": 60 * 10**9,
    }
    assert body("HealthCmd=none")["Healthcheck"] == {"Test": ["NONE"]}
    assert body('HealthCmd=["/bin/check", "-q"]')["Healthcheck"]["Test"] == ["CMD", "/bin/check", "-q"]
    assert "Test" not in body("HealthInterval=1s")["Healthcheck"]
    assert spec("Notify=healthy").notify_healthy
    assert not spec("Notify=no").notify_healthy


def test_settings_for_the_supervisor() -> None:
    """Pull policy and retries go beside the body; reload and failure stay with the supervisor."""
    found = spec(
        "Pull=never",
        "Retry=1",
        "RetryDelay=500ms",
        "ContainerName=front",
        "HealthOnFailure=kill",
        "ReloadCmd=nginx -s reload",
        "EnvironmentFile=-/etc/web.env",
    )
    asked = arguments.run_arguments(found, "web.service", {}, {"x": "y"}, {}, {})
    source = arguments.ImageSource(found.image, "never", 1, 0.5, None)
    assert (asked.name, asked.source, asked.secrets) == ("front", source, ())
    assert asked.create["Labels"] == {"argosy.unit": "web.service", "x": "y"}
    assert found.reload_cmd == ["nginx", "-s", "reload"]
    assert found.environment_files == [("/etc/web.env", True)]
    assert found.health_on_failure == "kill"
    assert spec("ReloadSignal=HUP").reload_signal == 1


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("Image=Nginx:1:2", "'Nginx:1:2' is not an image like docker.io/library/nginx:1.27"),
        ("Pull=allways", "'allways' is not one of missing, always, never, newer (did you mean always?)"),
        ("Volume=a/b:/a", "'a/b' is neither a path nor the name of a volume"),
        ("Mount=type=imag,target=/a", "type 'imag' is not one of bind, volume, tmpfs"),
        ("Environment==1", "'=1' is not NAME=VALUE"),
        ("LogDriver=json", "'json' is not one of json-file, local, journald, none (did you mean json-file?)"),
        ("ReadOnly=y", "Quadlet reads 'y' as no; write yes or no"),
        ("Volume=/a:b", "'b': expected an absolute path"),
        (
            "Volume=/a:/b:X",
            "option 'X' is not one of ro, rw, z, Z, U, nocopy, create, shared, slave, private, rshared, rslave, rprivate",
        ),
        ("Mount=type=bind,source=/a", "a target= is missing: type=bind,source=/on/machine,target=/in/container"),
        (
            "Mount=type=tmpfs,target=/a,source=/b",
            "option 'source' is not one of U, mode, noatime, noexec, notmpcopyup, readonly, rw, size, target, "
            "tmpcopyup, which type=tmpfs takes",
        ),
        ("PublishPort=0:80", "'0' is not a port or a range of ports: 1 to 65535"),
        ("PublishPort=8000-8002:80-81", "8000-8002 and 80-81 are not ranges of one length"),
        ("PublishPort=80:80/icmp", "'icmp' is not one of tcp, udp, sctp"),
        ("PublishPort=PORT:80-81", "'PORT' is one port, and 80-81 are 2"),
        ("AddCapability=NET_ADMN", "unknown capability 'NET_ADMN' (did you mean NET_ADMIN?)"),
        ("Ulimit=nofiles=1", "unknown limit 'nofiles' (did you mean nofile?); NAME=SOFT[:HARD] is accepted"),
        ("Ulimit=nofile=2:1", "'nofile=2:1': the soft limit is above the hard one"),
        ("Memory=1M", "'1M' is too small: the engine takes 6M or more"),
        ("Label=argosy.unit=x", "'argosy.unit': labels that start with argosy. are Argosy's own"),
        ("HealthInterval=infinity", "'infinity': expected a finite time span, such as 30s"),
        ("StopSignal=SIGNOPE", "unknown signal 'SIGNOPE' (did you mean SIGFPE?)"),
        ("AddHost=db", "'db' is not NAME:ADDRESS or NAME:host-gateway"),
        ("ContainerName=-x", "'-x' is not a name: letters, digits and _ . -"),
    ],
)
def test_errors_name_the_accepted_values(line: str, text: str) -> None:
    """One sentence each."""
    assert refusal(line) == text


@pytest.mark.parametrize(
    ("lines", "problem"),
    [
        (["Group=staff"], ("Group", "needs a User=")),
        (["User=a:b", "Group=c"], ("Group", "User=a:b names a group already")),
        (["Network=a", "Network=host"], ("Network", "host cannot be combined with other networks")),
        (["ReloadCmd=a", "ReloadSignal=HUP"], ("ReloadSignal", "cannot be combined with ReloadCmd")),
        (["HealthCmd=none", "HealthOnFailure=kill"], ("HealthOnFailure", "needs a HealthCmd=")),
        (["HealthCmd=none", "Notify=healthy"], ("Notify", "needs a HealthCmd=")),
        (["Volume=/a:/x", "Tmpfs=/x/"], ("Volume", "/x is mounted twice")),
        (["PublishPort=80:80", "PublishPort=80:81"], ("PublishPort", "80/tcp is published twice")),
    ],
)
def test_rules_between_keys(lines: list[str], problem: tuple[str, str]) -> None:
    """Found once the whole section is read."""
    assert problems(*lines) == [problem]


def test_an_image_is_needed() -> None:
    """The only key that a container cannot do without."""
    assert section.finish(ContainerSpec()) == [("Image", "a container needs one")]


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("Image=web.build", "web.build is missing"),
        ("Image=web.image", "web.image is missing"),
        ("Image=app.image", "app.image is missing"),
        ("Volume=./a:/a", "whose directory is unknown"),
        ("EnvironmentFile=web.env", "whose directory is unknown"),
        ("Volume=/a:/b:O", "the Docker Engine has no such option"),
        ("Volume=/a:/b:noexec", "the Docker Engine has no such option"),
        ("Mount=type=volume,src=vol,dst=/a,idmap", "the Docker Engine has no such option"),
        ("Mount=type=image,target=/a", "the Docker Engine mounts bind, volume, tmpfs"),
        ("Tmpfs=/a:noswap", "the Docker Engine has no option 'noswap'"),
        ("Pod=web", "is not the name of a .pod file"),
        ("Network=container:db", "cannot join the network of another"),
        ("Network=db.container", "cannot join the network of another"),
        ("Notify=yes", "passes no notification socket"),
        ("DNS=none", "always writes /etc/resolv.conf"),
        ("UserNS=keep-id", "maps user ids for all containers or for none"),
        ("SecurityLabelNested=yes", "does not nest security labels"),
        ("PodmanArgs=--systemd", "no key of [Container] stands for this option"),
        ("PodmanArgs=--cpus 2", "use CPUQuota= in [Service]"),
        ("PodmanArgs=--memory", "--memory needs a value"),
        ("ExposeHostPort=1-4000,5000-9000", "ports_max: at most 4096 ports"),
    ],
)
def test_what_cannot_work_is_refused_with_the_reason(line: str, reason: str) -> None:
    assert reason in refusal(line)


@pytest.mark.parametrize(
    ("line", "field", "value"),
    [
        ("Memory=1.5GiB", "Memory", 3 * 2**29),
        ("PidsLimit=8765432", "PidsLimit", 4_194_304),
        ("AddHost=a;b:192.0.2.1", "ExtraHosts", ["a:192.0.2.1", "b:192.0.2.1"]),
        ("DNS=192.0.2.1,192.0.2.2", "Dns", ["192.0.2.1", "192.0.2.2"]),
        ("Annotation=a=1 b=2", "Annotations", {"a": "1", "b": "2"}),
        ("UserNS=host", "UsernsMode", "host"),
        ("Network=pasta", "NetworkMode", "bridge"),
        ("VolatileTmp=yes", "Tmpfs", {"/tmp": "rw,size=512M,mode=1777,exec"}),
        ("Tmpfs=/a:noexec,notmpcopyup", "Tmpfs", {"/a": "noexec"}),
        ("Unmask=ALL", "MaskedPaths", []),
        ("Unmask=/proc/sys*:/proc/irq", "ReadonlyPaths", ["/proc/bus", "/proc/fs"]),
        ("Volume=data:/a:U,z,exec", "Binds", ["data:/a:z"]),
        ("Mount=type=bind,src=/a,dest=/b,relabel=private,ro=true", "Binds", ["/a:/b:ro,Z"]),
        ("PodmanArgs=--memory 64m --init", "Memory", 64 * 2**20),
        ("PodmanArgs=--cap-add=CHOWN -v data:/a", "Binds", ["data:/a"]),
    ],
)
def test_forms_of_podman(line: str, field: str, value: object) -> None:
    assert host(line)[field] == value


def test_masks_add_to_those_of_the_engine() -> None:
    assert {"/proc/kcore", "/a", "/b"} <= set(host("Mask=/a:/b")["MaskedPaths"])


def test_a_time_zone_comes_from_the_machine() -> None:
    found = body("Timezone=Europe/Berlin")
    assert found["Env"] == ["TZ=Europe/Berlin"]
    assert [(m["Source"], m["ReadOnly"]) for m in found["HostConfig"]["Mounts"]] == [
        ("/usr/share/zoneinfo/Europe/Berlin", True)
    ]
    assert [m["Target"] for m in host("Timezone=local")["Mounts"]] == ["/etc/localtime"]
    assert "is not a time zone" in refusal("Timezone=../../etc/shadow")


def test_signals_without_a_name_and_secrets_with_a_source() -> None:
    assert body("StopSignal=SIGRTMIN+3")["StopSignal"] == "37"
    (secret,) = spec("Secret=type=env,source=db,target=DB").secrets
    assert (secret.name, secret.is_variable, secret.target) == ("db", True, "DB")


def test_a_service_name_is_an_alias() -> None:
    assert load("ServiceName=front").aliases == ["front.service"]
    assert load('[Install]\nAlias="a.service" b.service').aliases == ["a.service", "b.service"]


@pytest.mark.parametrize(
    ("lines", "warning"),
    [
        (["Network=host", "PublishPort=80:80"], "PublishPort: has no effect with Network=host"),
        (["LogOpt=path=/var/log/a"], "LogOpt: path has no effect"),
        (["LogDriver=k8s-file"], "LogDriver: k8s-file is Podman's"),
        (["GroupAdd=keep-groups"], "GroupAdd: keep-groups has no effect"),
        (["Ulimit=host"], "Ulimit: host has no effect"),
        (["AutoUpdate=registry"], "AutoUpdate: accepted, and without effect"),
    ],
)
def test_what_has_no_effect_gets_a_warning_and_does_not_reach_the_engine(lines: list[str], warning: str) -> None:
    assert [found.startswith(warning) for found in warnings(*lines)] == [True]
    assert host(*lines) == host(*lines[:-1])
