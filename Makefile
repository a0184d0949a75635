# Everything a developer or an operator types. The work is done by scripts/, so that each can be read and run alone.

.PHONY: run cluster moonctl build install package image release publish site check-workflows check-library check test test-release test-long test-candidate test-parity test-clients test-programs test-kubernetes torture soak failover availability fuzz sim sim-long sim-mutations lint format bench proto docs screenshots clean

# One member, or three, from the debug build. If `make build` has been run on the same sources, they use its programs.
run:
	@echo "Building the server, and starting one member. On two cores, the first build takes 2 to 7 minutes."
	@scripts/check-ports.sh config/moonraft.toml $(ARGS)
	@scripts/install-deps.sh --quick
	@scripts/build.sh --quick moonraft
	@echo "Starting the member. In another terminal, use etcdctl, or make moonctl and then bin/moonctl. Ctrl-C stops it."
	exec bin/moonraft --config config/moonraft.toml $(ARGS)

cluster:
	@echo "Building the server and moonctl, and starting three members. On two cores, the first build takes 3 to 9 minutes."
	@scripts/check-ports.sh "$${CONFIG:-config/cluster.toml}" $(ARGS)
	@scripts/install-deps.sh --quick
	@scripts/build.sh --quick
	exec scripts/cluster.sh $(ARGS)

# The client, for a member that `make run` has started.
moonctl:
	@echo "Building bin/moonctl. On two cores, this takes 1 to 3 minutes after make run."
	@scripts/install-deps.sh --quick
	@scripts/build.sh --quick moonctl

# The optimised programs, in bin/.
build:
	@echo "Building the optimised server and moonctl. On two cores, the first build takes 10 to 27 minutes."
	@scripts/install-deps.sh
	@scripts/build.sh

# The optimised programs and the bundled plugins: make install [PREFIX=/usr/local] [DESTDIR=STAGE]
# With PROGRAMS=bin, it builds nothing and installs the programs of that directory, which suits sudo.
PREFIX ?= /usr/local
install: $(if $(PROGRAMS),,build)
	scripts/install.sh "$(or $(PROGRAMS),bin)" "$(PREFIX)" "$(DESTDIR)"

# A Debian package, an archive and their symbols, in dist/ (docs/getting-started/installation.md).
package:
	scripts/install-deps.sh
	scripts/package.sh

# Two container images in dist/: ours, and a drop-in for etcd's (docs/getting-started/installation.md).
image:
	scripts/install-deps.sh
	scripts/image.sh

# Everything that a release publishes, in dist/ (RELEASING.md): make release KEY=FINGERPRINT, or make release REHEARSE=1
release:
	scripts/release.sh $(if $(filter-out 0,$(REHEARSE)),--rehearse) $(KEY)

publish:
	scripts/publish.sh

# A searchable site of docs/, in .build-site/site. It fails on a dead link.
site:
	"$$(scripts/venv.sh release)" scripts/build-site.py

check-workflows:
	scripts/check-workflows.sh

check-library:
	scripts/check-library.sh

# Lint and unit tests. With SUITE, only the tests that match, and the lint of the changed files: make check SUITE=LeaseTests
check:
	@echo "Running the lint and the unit tests. On two cores, the first run takes 9 to 20 minutes with its build."
	@scripts/install-deps.sh --smoke
	@scripts/test.sh --check "$$SUITE"

test:
	@echo "Making the debug build, and running the lint, the unit tests, the tests of the plugins and of the library, a few"
	@echo "simulations and the smoke tests with real clients. On two cores, the first run takes 12 to 25 minutes."
	@scripts/install-deps.sh --smoke
	@scripts/test.sh

test-release:
	@echo "Making the optimised build, and running the tests of the Helm chart, 200 simulations and all end-to-end tests."
	@echo "They need Chromium and PostgreSQL, among others. On two cores, the first run takes 22 to 45 minutes."
	@scripts/install-deps.sh
	@scripts/install-deps.sh --test
	@scripts/test.sh --release

# Slow variations, ThreadSanitizer, the planted bugs, the models, and the end-to-end tests on a debug build: make test-long [STAGES="costs threads"]
test-long:
	scripts/install-deps.sh
	scripts/install-deps.sh --test
	scripts/long-tests.py $(STAGES)

# Every long run that has not passed on this version yet (RELEASING.md).
test-candidate:
	scripts/install-deps.sh
	scripts/install-deps.sh --test
	scripts/long-tests.py --candidate $(STAGES)

# The parity tests against etcd 3.5.1, then against the newest etcd that Debian has.
test-parity:
	scripts/install-deps.sh --test
	E2E_TARGET=etcd ETCD_BIN= Tests/EndToEnd/run.sh -n 2 $(ARGS)
	etcd=$$(scripts/debian-etcd.sh) && E2E_TARGET=etcd ETCD_BIN="$$etcd" Tests/EndToEnd/run.sh -n 2 $(ARGS)

# etcd's own Go client and its own end-to-end tests, from Debian's packages.
test-clients: build
	Tests/Long/clients/run.sh $(ARGS)
	Tests/Long/clients/etcd_suite.py

# Real programs against three members. A full run writes its result into the documents (Tests/Long/programs/README.md).
test-programs: build
	Tests/Long/programs/run.sh $(ARGS)

# kubeadm, a migration and the Helm chart, with real kubelets. Needs root (Tests/Long/kubernetes/README.md).
test-kubernetes:
	scripts/install-deps.sh
	Tests/Long/kubernetes/run.sh $(ARGS)

# Kills, freezes and cuts off real members under load for SECONDS; SEED repeats a run.
torture: build
	scripts/install-deps.sh --test
	scripts/torture.sh torture $(if $(SECONDS),--seconds $(SECONDS)) $(if $(SEED),--seed $(SEED)) $(ARGS)

# Fails if the memory, files, threads or data directory of a member keep growing in SECONDS of mixed work.
soak: build
	scripts/install-deps.sh --test
	scripts/torture.sh soak $(if $(SECONDS),--seconds $(SECONDS))

# How long writes are rejected when the leader is killed, over TRIALS.
failover: build
	scripts/install-deps.sh --test
	scripts/torture.sh failover $(if $(TRIALS),--trials $(TRIALS)) $(ARGS)

# The same faults against etcd and Moonraft (Tests/Long/torture/README.md): make availability [ARGS="leader_killed"]
availability: build
	scripts/install-deps.sh --test
	set -f; scripts/torture.sh availability $(ARGS)

# Each fuzzer for SECONDS (Tests/Long/fuzz/README.md): make fuzz [SECONDS=600] [TARGETS="http lua"]
fuzz:
	scripts/install-deps.sh
	scripts/fuzz.sh $(or $(SECONDS),600) $(TARGETS)

lint:
	@scripts/install-deps.sh --smoke
	scripts/lint.sh

format:
	scripts/swift-format.sh format --in-place

# About 60 kinds of work against etcd, with a real client, and the load of a Kubernetes control plane (Benchmarks/README.md).
bench: build
	scripts/bench.sh $(ARGS)

proto:
	scripts/proto.sh

docs:
	scripts/docs.sh

# The pictures of the console in docs/images.
screenshots: build
	scripts/install-deps.sh --test
	$$(scripts/venv.sh) scripts/screenshots.py

# The simulator (Tests/Simulator/README.md): bin/moonraft-sim --seed N [--trace].
sim:
	scripts/install-deps.sh
	scripts/build.sh moonraft-sim

# Many seeds: make sim-long SEEDS=10000 [FROM=1]
sim-long: sim
	SEEDS=$(SEEDS) FROM=$(FROM) scripts/sim-long.sh

# Whether the simulator finds the bugs that are planted for it (Tests/Simulator/planted-bugs.md): make sim-mutations [BUGS="name name"]
sim-mutations:
	scripts/planted-bugs.py $(BUGS)

clean:
	rm -rf .build .build-debug .build-release .build-niossl .build-lint .build-fuzz .build-tsan .build-sim-mutations .build-tools .build-venv .build-venv-release .build-venv-receivers .build-dependent .build-site .build-actionlint .build-etcd-newest .build-package .build-image .build-kubernetes .build-programs .build-old-releases bin dist
