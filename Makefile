# `make demo` shows what Argosy does, `make test` proves it.  CONTRIBUTING.md explains the other targets.

PACKAGES := actors argosy argosy_core kernel metrics transport
PYTHON_VERSION := $(shell cat .python-version)
PYTHON ?= python$(PYTHON_VERSION)
VENV := .venv
BIN := $(CURDIR)/$(VENV)/bin
INSTALLED := $(VENV)/.installed-$(PYTHON_VERSION)
INSTALLED_TEST := $(VENV)/.installed-test-$(PYTHON_VERSION)
COLLECTED := $(VENV)/.collected
QUICK_READY := $(VENV)/.quick-ready
# Exact versions of everything that is installed here; `make lock` renews them.
PIP := $(BIN)/python -m pip install -q --no-input --constraint constraints.txt
BUILD_TOOLS := hatchling editables setuptools plotly
# Tests that run beside each other: enough to keep two cores busy.  More would only add idle clusters.
LANES ?= 5
PYTEST := PYTHONHASHSEED=0 $(BIN)/python -m pytest
MERGE_CHECK := --target=test --target=test-slow
QUICK_PLACES = $$($(BIN)/python -m tests.suite.targets)
# Each test's result is written to build/TARGET.jsonl at once.  RESUME=1 leaves out those that have passed there.
RESUME ?=
SUITE = -n $(LANES) --dist loadgroup --results=$(CURDIR)/build/$@.jsonl $(if $(RESUME),--resume)
AREA ?=
# Arguments of pytest for `make test-debian13`, which then runs nothing else.
TESTS ?=
SEEDS ?= 500
ifndef FIRST_SEED
FIRST_SEED := $(shell date +%s)000
endif
SEED_RANGE = $(FIRST_SEED):$$(($(FIRST_SEED) + $(SEEDS)))
INPUTS ?= 100000
# atheris has no build for Python 3.15, so the guided half of `make fuzz` has an environment of its own.
GUIDED := .cache/guided
GUIDED_PYTHON ?= python3.14
# Options of `python -m bench`, such as --goals or --quick.
BENCH ?=
ONCE ?=
# The parts of `make test-os`.
OS ?= failover volumes shutdown distribution update rollback fleet
# How often its part `failover` repeats the power cut and the healed partition.
ROUNDS ?= 1
ENGINE ?=
STORE ?=
APP ?=
ARCH :=
# The tree again, with its hot path compiled and an environment of its own: benchmarks and long tests run there.
COMPILED := .cache/compiled
DEMO_DIR ?= .argosy/demo$(if $(ENGINE),-containers)$(if $(STORE),-etcd)
export PIP_DISABLE_PIP_VERSION_CHECK := 1
# Compiled modules are kept, whatever the environment says: a host would compile itself at every start.
export PYTHONDONTWRITEBYTECODE :=

.PHONY: demo demo-update chaos check test test-fast test-slow test-all test-compiled test-os fuzz soak bench wheel deb compiled \
	test-area test-debian13 test-restic test-thorough durations container image lock reference pictures clean test-images test-setup debian-demo debian-quick debian-test debian-qemu app-tools

# An environment of another Python is made again.
ENVIRONMENT := $(VENV)/bin/python$(PYTHON_VERSION)
$(ENVIRONMENT):
	@$(PYTHON) -V 2>/dev/null | grep -qF 'Python $(PYTHON_VERSION).' || { printf '%s\n' \
		"Argosy needs Python $(PYTHON_VERSION), and '$(PYTHON)' is missing or has another version. Get it in one of these ways:" \
		"  uv python install $(PYTHON_VERSION)" \
		"  micromamba create -p ~/python -c conda-forge python=$(PYTHON_VERSION)" \
		"If it is not on your PATH, name it: make PYTHON=~/python/bin/python$(PYTHON_VERSION)" >&2; exit 1; }
	$(PYTHON) -m venv --clear $(VENV)

# The build runs in this environment, so that its tools have exact versions, too.
$(INSTALLED): pyproject.toml constraints.txt hatch_build.py | $(ENVIRONMENT)
	$(PIP) $(BUILD_TOOLS)
	$(PIP) --no-build-isolation --editable .
	@touch $@

$(INSTALLED_TEST): pyproject.toml constraints.txt hatch_build.py | $(ENVIRONMENT)
	$(PIP) $(BUILD_TOOLS)
	$(PIP) --no-build-isolation --editable '.[test]'
	@touch $@ $(INSTALLED)

# In a new checkout, one process compiles the tests and what they import; otherwise every worker would.
$(COLLECTED): $(INSTALLED_TEST)
	@$(PYTEST) --collect-only >/dev/null || true
	@$(BIN)/python -m compileall -q $(PACKAGES)
	@touch $@

# The same for `make test`, which needs neither the linters nor a browser.
$(QUICK_READY): $(INSTALLED)
	$(PIP) --no-build-isolation --editable '.[quick]'
	@$(PYTEST) --collect-only $(QUICK_PLACES) >/dev/null || true
	@$(BIN)/python -m compileall -q $(PACKAGES)
	@touch $@

# Debian packages: installed when missing and allowed; otherwise the demo says what it uses instead.
debian-demo:
	@deploy/debian-packages haproxy $(if $(ENGINE),docker.io busybox-static iptables iproute2) $(if $(STORE),etcd-server) || true

debian-quick:
	@deploy/debian-packages haproxy etcd-server etcd-client docker.io busybox-static iproute2 iptables nftables conntrack \
		wireguard-tools wireguard-go systemd curl openssl openssh-client mount procps gcc libc6-dev musl-tools tzdata \
		python3-venv $(if $(CI),,|| true)
	@command -v docker >/dev/null || deploy/debian-packages docker-cli $(if $(CI),,|| true)

debian-test: debian-quick
	@deploy/debian-packages keepalived prometheus libnss-systemd dbus pebble lego e2fsprogs xfsprogs btrfs-progs chromium restic \
		squashfs-tools cryptsetup-bin fdisk dosfstools mtools kmod lsof \
		ceph-mon ceph-osd ceph-mds ceph-mgr ceph-common ceph-fuse qemu-block-extra qemu-system-common qemu-utils rsync knot $(if $(CI),,|| true)

debian-qemu: debian-test
	@test "$$(id -u)" = 0 || { echo "the network of the machines needs root: sudo make $(MAKECMDGOALS)" >&2; exit 1; }
	@deploy/debian-packages mmdebstrap gpgv xorriso qemu-system-x86 qemu-utils ovmf dnsmasq-base ipxe libfaketime

# Docker Compose comes from conda-forge where the machine has none and Debian's is too old.
CONDA_COMPOSE := $(CURDIR)/.cache/conda/compose
HAS_COMPOSE := $(BIN)/python -c 'from argosy.cli.apps.projects.compose import find_program; find_program()' 2>/dev/null
app-tools: $(INSTALLED)
	@test "$$(id -u)" = 0 || { echo "the machines of this demo need root: sudo make demo APP=$(APP)" >&2; exit 1; }
	@command -v dockerd >/dev/null || deploy/debian-packages docker.io apparmor || true
	@command -v docker >/dev/null || deploy/debian-packages docker-cli || true
	@deploy/debian-packages haproxy keepalived iproute2 iptables nftables conntrack procps wireguard-tools wireguard-go \
		$$($(BIN)/python -c 'from argosy_core.rules.storage.packages import PACKAGES; print(*PACKAGES)') || true
	@test -x $(CONDA_COMPOSE)/bin/docker-compose || $(HAS_COMPOSE) || \
		if apt-cache show docker-compose 2>/dev/null | grep -q '^Version: [2-9]'; then deploy/debian-packages docker-compose; \
		elif command -v micromamba >/dev/null; then micromamba create -qy -p $(CONDA_COMPOSE) -c conda-forge docker-compose=5.5; fi

demo: $(INSTALLED) $(if $(APP),app-tools,debian-demo)
	$(if $(APP),XDG_CACHE_HOME=$(CURDIR)/.cache PATH="$(CONDA_COMPOSE)/bin:$$PATH" )$(BIN)/argosy demo --dir $(DEMO_DIR) \
		$(if $(ONCE),--once) $(if $(ENGINE),--engine $(ENGINE)) $(if $(STORE),--store $(STORE)) $(if $(APP),--app $(APP))

demo-update: $(INSTALLED) debian-demo
	$(BIN)/argosy demo-update --dir .argosy/demo-update $(if $(ONCE),--once)

# Kill every kind of actor of a temporary local cluster; SEED=N repeats an order.
chaos: $(INSTALLED) debian-demo
	$(BIN)/python -m tests.chaos $(if $(SEED),--seed $(SEED))

check: $(INSTALLED_TEST)
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy

# Write docs/reference/ from the code.
reference: $(INSTALLED)
	$(BIN)/python docs/generate_reference.py

# Write the README's pictures of the console, and those of all its views into .cache/pictures.  As root; 35 minutes.
pictures: $(INSTALLED_TEST)
	@deploy/debian-packages chromium fonts-inter pngquant haproxy restic iproute2
	unshare --mount --net $(BIN)/python -m tests.pictures .cache/pictures

# What is shipped.  `pip install .` needs no compiler, and gives the same program without compiled modules.
WHEEL := dist/.built
# Calls between compiled modules are inlined or direct.  CFLAGS would replace Python's own flags.
OPTIMIZE := CPPFLAGS='-flto=auto -fno-plt -fno-semantic-interposition' LDFLAGS=-Wl,-Bsymbolic-functions
wheel: $(WHEEL)
$(WHEEL): pyproject.toml constraints.txt hatch_build.py $(shell find $(PACKAGES) examples deploy -type f ! -name '*.pyc') | $(INSTALLED_TEST)
	rm -rf dist
	HATCH_BUILD_HOOKS_ENABLE=1 $(OPTIMIZE) $(BIN)/python -m build --no-isolation -o dist . >/dev/null
	@touch $@

# One package for all supported releases of Debian and Ubuntu; ARCH=arm64 for another architecture, uncompiled.
deb: $(WHEEL)
	deploy/debian/build $(BIN)/python dist/*.whl dist $(ARCH)

container: deb
	docker build --tag argosy --file deploy/Dockerfile dist

image: compiled
	$(COMPILED)/.venv/bin/argosy os build $(if $(DEBIAN),--debian $(DEBIAN) )--out dist/argosy.img

compiled: $(WHEEL)
	mkdir -p $(COMPILED)
	find $(COMPILED) -mindepth 1 -maxdepth 1 ! -name .venv -exec rm -rf {} +
	tar -c --exclude=__pycache__ --anchored --exclude=dist --exclude=build * .ci .gitignore .python-version | tar -x -C $(COMPILED)
	$(PYTHON) -m zipfile -e dist/*.whl $(COMPILED)
	rm -r $(COMPILED)/*.dist-info $(COMPILED)/argosy/cli/*_files $(COMPILED)/bench/results
	ln -s $(CURDIR)/bench/results $(COMPILED)/bench/results
	ln -s $(CURDIR)/.git $(COMPILED)/.git
	$(MAKE) -C $(COMPILED) $(INSTALLED_TEST)

# On a fresh machine, apt and pip each keep one core busy.
test-setup:
	@$(MAKE) --no-print-directory --silent -j2 debian-test $(COLLECTED)

test: LANES = 3
test:
	@$(MAKE) --no-print-directory --silent -j2 debian-quick $(QUICK_READY)
	$(PYTEST) $(SUITE) --target=$@ $(QUICK_PLACES)

# The rest of the merge check: the simulations, the command line, and the real tests of the other promises.
# Two lanes run Ceph, which leaves time for only one more.
test-slow: LANES = 3
test-slow: test-setup
	$(PYTEST) $(SUITE) --target=$@

test-area: test-setup
	@test -n "$(AREA)" || { echo "name a folder of tests, such as: make test-area AREA=ingress" >&2; exit 2; }
	$(PYTEST) $(SUITE) --area=$(AREA)

# The part of the merge check that starts no cluster.  These tests seldom wait, so three lanes fill two cores.
test-fast: LANES = 3
test-fast: $(COLLECTED)
	$(PYTEST) $(SUITE) $(MERGE_CHECK) --ignore=tests/real --ignore=tests/conformance --ignore=tests/deploy

# Every test once.  Those of the merge check have run uncompiled before each merge, so here they run compiled.
test-all: export PYTEST_ADDOPTS := --maxfail=0 $(PYTEST_ADDOPTS)
test-all:
	$(if $(RESUME),,rm -f build/test-thorough.jsonl build/test-restic.jsonl build/test-compiled.jsonl)
	$(MAKE) --keep-going -j1 test-thorough test-restic test-compiled

# The tests of backups once more, with the restic of Debian 13.
test-restic: test-setup
	ARGOSY_TEST_RESTIC=0.18 $(PYTEST) $(SUITE) -k "not Debian and not current" tests/argosy/drivers/backup tests/argosy/drivers/volumes \
		tests/real/backups tests/real/apps/data/test_backups.py tests/real/units/test_volumes.py

test-thorough: test-setup
	$(PYTEST) $(SUITE) --target=$@

test-compiled: debian-test compiled
	cd $(COMPILED) && PYTHONHASHSEED=0 .venv/bin/python -m pytest --collect-only >/dev/null || true
	cd $(COMPILED) && PYTHONHASHSEED=0 .venv/bin/python -m pytest $(SUITE) $(MERGE_CHECK)

# The merge check with Debian 13's Python, Ceph, Docker and HAProxy, in a root below .cache.
test-debian13: $(INSTALLED_TEST)
	$(BIN)/python -m tests.debian_root $(if $(TESTS),\
		sh -ec 'make test-setup; PYTHONHASHSEED=0 exec $(VENV)/bin/python -m pytest "$$@"' sh $(TESTS),.ci/run)

# Take over the durations of the last runs: they order the tests, and count against the budget of `make test`.
durations: $(INSTALLED_TEST)
	$(BIN)/python -m tests.suite.durations build/test-thorough.jsonl build/test-slow.jsonl build/test.jsonl

# Whole machines; tests/README.md describes the parts.
test-os: $(if $(filter update rollback fleet network,$(OS)),debian-qemu,debian-test) $(INSTALLED_TEST)
	status=0; for part in $(OS); do \
		ROUNDS=$(ROUNDS) $(PYTEST) --exitfirst --capture=no -m boots tests/os/test_$$part.py || status=1; \
	done; exit $$status

# The other images: ISO, PXE, qcow2, the container image, and a second build that must be identical.  Also Docker on the system image.
test-images: debian-qemu $(INSTALLED_TEST)
	$(PYTEST) -m boots $(patsubst %,tests/os/test_%.py,container_image disk install network)

# Garbage for everything that reads what strangers send: so many inputs of Hypothesis and of atheris for each target.
fuzz: $(INSTALLED_TEST) $(GUIDED)/.installed
	$(BIN)/python -m tests.fuzz --inputs $(INPUTS)
	$(GUIDED)/bin/python -m tests.fuzz.guided --inputs $(INPUTS)

$(GUIDED)/.installed: pyproject.toml constraints.txt
	@command -v $(GUIDED_PYTHON) >/dev/null || { echo "atheris needs $(GUIDED_PYTHON); get it with: uv python install 3.14" >&2; exit 1; }
	$(GUIDED_PYTHON) -m venv --clear $(GUIDED)
	$(GUIDED)/bin/python -m pip install -q --no-input --constraint constraints.txt --ignore-requires-python --editable '.[quick,fuzz]'
	@touch $@

soak: debian-test compiled
	cd $(COMPILED) && PYTHONHASHSEED=0 SOAK_FIRST_SEED=$(FIRST_SEED) .venv/bin/python -m pytest $(SUITE) -m soak
	cd $(COMPILED) && .venv/bin/python -m tests.sim.run --size 3 --seeds $(SEED_RANGE)
	cd $(COMPILED) && .venv/bin/python -m tests.sim.run --size 5 --seeds $(SEED_RANGE)
	cd $(COMPILED) && .venv/bin/python -m tests.sim.run_fleet --size 3 --seeds $(SEED_RANGE)
	cd $(COMPILED) && .venv/bin/python -m tests.sim.run_fleet --size 3 --keep --seeds $(SEED_RANGE)
	cd $(COMPILED) && .venv/bin/python -m tests.sim.run_fleet --size 3 --agents 3 --seeds $(SEED_RANGE)
	cd $(COMPILED) && .venv/bin/python -m tests.sim.run_fleet --size 3 --agents 1 --progress --seeds $(SEED_RANGE)
	cd $(COMPILED) && .venv/bin/python -m tests.sim.run_fleet --size 3 --agents 3 --large --seeds $(SEED_RANGE)
	cd $(COMPILED) && .venv/bin/python -m tests.sim.run_fleet --size 3 --agents 3 --large --networks --seeds $(SEED_RANGE)
	cd $(COMPILED) && .venv/bin/python -m tests.sim.run_fleet --stalls --seeds $(SEED_RANGE)
	cd $(COMPILED) && PYTHONHASHSEED=0 .venv/bin/python -m tests.sim.journeys --seeds $(SEED_RANGE)
	cd $(COMPILED) && PYTHONHASHSEED=0 .venv/bin/python -m tests.sim.journeys --pool --seeds $(SEED_RANGE)

bench: compiled debian-test
	@deploy/debian-packages wrk nghttp2-client caddy dnsmasq-base dnsperf iperf3 openssl strace python3-dev
	cd $(COMPILED) && .venv/bin/python -m bench $(BENCH)

# Write the newest versions that pyproject.toml allows into constraints.txt and deploy/debian/sources.lock.
lock:
	rm -rf .cache/lock
	$(PYTHON) -m venv .cache/lock
	.cache/lock/bin/python -m pip install -q '.[test]'
	.cache/lock/bin/python -m pip freeze --all --exclude pip --exclude argosy > constraints.txt
	.cache/lock/bin/python deploy/debian/pin.py
	rm -rf .cache/lock

clean:
	rm -rf $(VENV) dist build .cache .pytest_cache .mypy_cache .ruff_cache
