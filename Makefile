# Redoubt. `make` or `make help` lists the targets.
SHELL := /bin/bash
GO ?= go
PREFIX ?= /usr/local
BIN ?= bin
LDFLAGS := -s -w
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
# RUN=REGEXP narrows a test target to the tests whose "PACKAGE TEST" matches. The runner
# reads it from the environment, so that make and the shell leave the expression alone.
# RESULTS=FILE records each test's result, and leaves out the tests that have passed there.
TESTRUN = $(GO) run -trimpath ./scripts/testrun -run "$$TESTRUN_MATCH" $(if $(filter command line,$(origin RESULTS)),-results '$(RESULTS)')
export TESTRUN_MATCH := $(if $(filter command line,$(origin RUN)),$(value RUN))
unexport RUN

.PHONY: help
help:
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", (n++ ? "\n" : ""), substr($$0, 5) } /^[a-z-]+:.*## / { printf "  %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Every day

.PHONY: build
build: ## build bin/redoubtd, bin/redoubt and bin/redoubt-vcenter
	$(GO) build -trimpath -ldflags '$(LDFLAGS)' -o bin/ ./cmd/redoubtd ./cmd/redoubt ./cmd/redoubt-vcenter

.PHONY: test
test: ## run package tests and eight scenarios with real daemons; needs only Go (5 minutes); RUN=REGEXP
	@$(TESTRUN) unit

.PHONY: lint
lint: ## run all linters, and check generated code, the console and API compatibility
	bash scripts/lint.sh $(STATICCHECK)

.PHONY: demo
demo: build ## demonstrate protection, failover and failback on this computer (under 3 minutes)
	bin/redoubt demo $(if $(SEED),--seed $(SEED))

.PHONY: generate
generate: ## regenerate the admin RPC code and the generated pages in docs/reference
	bash scripts/generate.sh
	$(GO) test -trimpath ./cmd/redoubt -run '^TestCommandReferenceIsCurrent$$' -update-reference
	$(GO) generate ./cluster/catalog ./internal/site/config ./internal/daemon/metrics

UNITS := redoubtd.service redoubtd@.service redoubtd.socket redoubt-files@.service redoubt-files.socket redoubt-restore@.service redoubt-restore.socket redoubt-query@.service redoubt-query.socket redoubt-share.service redoubt-share.socket

# It does not build: sudo has neither Go in its PATH nor a right to the checkout.
.PHONY: install
install: ## install the built programs, systemd units, manual and examples under PREFIX (default /usr/local)
	@[ -x $(BIN)/redoubt ] && [ -x $(BIN)/redoubtd ] || { echo "install: $(BIN) is empty: first run make build, as an ordinary user" >&2; exit 1; }
	install -D -m 0755 -t $(DESTDIR)$(PREFIX)/bin $(BIN)/redoubt $(BIN)/redoubtd $(wildcard $(BIN)/redoubt-vcenter)
	install -d $(DESTDIR)/etc/systemd/system $(DESTDIR)$(PREFIX)/share/doc/redoubt
	for unit in $(UNITS); do sed 's|/usr/bin/redoubt|$(PREFIX)/bin/redoubt|' packaging/$$unit > $(DESTDIR)/etc/systemd/system/$$unit || exit; done
	install -D -m 0644 packaging/redoubt.sysusers.conf $(DESTDIR)$(PREFIX)/lib/sysusers.d/redoubt.conf
	[ -n "$(DESTDIR)" ] || ! command -v systemd-sysusers >/dev/null || systemd-sysusers $(abspath $(PREFIX))/lib/sysusers.d/redoubt.conf
	cp -R *.md docs packaging $(DESTDIR)$(PREFIX)/share/doc/redoubt/
	install -D -m 0644 -t $(DESTDIR)$(PREFIX)/share/doc/redoubt/bench/results bench/results/*.md bench/results/*.svg
	install -D -m 0644 -t $(DESTDIR)$(PREFIX)/share/doc/redoubt/admin/v1 admin/v1/*.proto
	install -D -m 0755 -t $(DESTDIR)$(PREFIX)/share/redoubt/checks packaging/checks/e2fsck
	cp -R packaging/examples $(DESTDIR)$(PREFIX)/share/doc/redoubt/

##@ Test tiers

.PHONY: deps
deps: ## install the Debian packages that tests need; without root, list them
	@bash scripts/deps.sh

.PHONY: test-changed
test-changed: deps ## run the basic scenarios, and the tests of the subjects that have changed since BASE (root)
	@$(TESTRUN) changed

.PHONY: test-system
test-system: ## run tests with real NBD clients, namespaces, mounts and crashes; installs their tools (root, 17 minutes)
	@bash scripts/deps.sh --system
	@$(TESTRUN) system
	@[ -n "$$TESTRUN_MATCH" ] || { $(MAKE) crashtest SECONDS=20 SEED=1 && $(MAKE) crashtest SECONDS=20 SEED=1 BROKEN=1; }

.PHONY: test-platform
test-platform: deps ## run tests with libvirt, a booted Debian, the packages and a browser (root)
	@$(TESTRUN) platform

.PHONY: test-proxmox
test-proxmox: ## run tests on this Proxmox VE node, with VM IDs from 990000; see docs/internals/testing.md (root)
	@[ "$$(id -u)" = 0 ] && command -v qm >/dev/null || { echo "make test-proxmox must run as root on a Proxmox VE node" >&2; exit 2; }
	@$(TESTRUN) proxmox

.PHONY: test-all
test-all: deps ## run every test at full size, with race detection, deliberate bugs and fuzzing; continues an unfinished run (root, hours)
	@$(TESTRUN) $(if $(filter command line,$(origin RESULTS)),,-results bin/test-all-results) all

.PHONY: race
race: ## run the concurrent packages, a failover and a failback under the race detector
	@$(TESTRUN) race

.PHONY: fuzz
fuzz: ## run each fuzz target for FUZZTIME (default 20s) on one core
	@$(TESTRUN) $(if $(FUZZTIME),-fuzztime $(FUZZTIME)) fuzz

.PHONY: cover
cover: deps ## print each package's coverage by its own tests, and by all tests and their daemons: TIERS="unit system" (root)
	@$(TESTRUN) -cover $(or $(TIERS),unit system)

.PHONY: simulate
simulate: ## run random commands and failures on a simulated site: MINUTES=10 SEED=n; ONLY=category; REPLAY=file; BROKEN=name
	$(GO) test -trimpath -count=1 -v -timeout 0 ./cmd/redoubt -run '^TestSimulator$$' -args -sim.minutes=$(or $(MINUTES),10) \
		-sim.seed=$(or $(SEED),0) -sim.only='$(ONLY)' -sim.broken=$(BROKEN) -sim.replay=$(abspath $(REPLAY)) -sim.failures=$(or $(FAILURES),1) -sim.shrink=$(or $(SHRINK),5m)

.PHONY: vuln
vuln: ## check the dependencies against Go's vulnerability database
	$(GO) run golang.org/x/vuln/cmd/govulncheck@v1.9.0 ./...

##@ Longer tests of one subject

.PHONY: crashtest
crashtest: build ## check that crashes lose no flushed write: SECONDS=60 SEED=n; BROKEN=1 checks that deliberate bugs are detected
	bin/redoubt debug crashtest --seconds $(or $(SECONDS),60) --dir $(or $(DIR),bin) $(if $(SEED),--seed $(SEED)) $(if $(filter-out 0,$(BROKEN)),--broken all)

.PHONY: powercut
powercut: deps ## simulate power cuts of a real file system under redoubtd, about 1 s each: ROUNDS=200 (root)
	$(GO) test ./systest -run '^TestPowerCut' -count=1 -v -timeout 60m -args -powercut.rounds=$(or $(ROUNDS),200)

.PHONY: detection
detection: deps ## measure how soon mass encryption is detected on ext4 and XFS, and count false alarms (root)
	$(GO) test -count=1 -v -timeout 30m -parallel 4 -run '^TestDetectionOnFileSystems$$' ./systest

.PHONY: fsstress
fsstress: deps ## kill -9 redoubtd under ext4, xfs and btrfs on a protected disk: ROUNDS=30 in total (root)
	REDOUBT_FS_ROUNDS=$(or $(ROUNDS),30) $(GO) test -count=1 -v -timeout 60m -run 'TestFileSystems' ./systest

# The judges of failover and of the cluster; see docs/internals/testing.md.
# With BROKEN=name they check instead that this broken build is detected.
SEED_FLAG = -judge.seed=$(or $(SEED),0)
JUDGE = $(GO) test -count=1 -v ./systest $(if $(filter-out 0,$(BROKEN)),-timeout 30m -run '^TestBroken(?i)$(BROKEN)' -args $(SEED_FLAG),$(1) -args $(SEED_FLAG) $(2))

.PHONY: failovertest
failovertest: deps ## test unplanned failovers after random failures, about 6 s each: ROUNDS=50 SEED=n; BROKEN=receipt|orphans (root)
	$(call JUDGE,-timeout 120m -run '^TestUnplannedFailovers$$',-judge.rounds=$(or $(ROUNDS),50))

.PHONY: splitbrain
splitbrain: deps ## test two sites that both write and then reconnect: ROUNDS=20 SEED=n; BROKEN=fence (root)
	$(call JUDGE,-timeout 60m -run '^TestSplitBrain$$',-judge.rounds=$(or $(ROUNDS),20))

.PHONY: wirebytes
wirebytes: deps ## measure the network traffic of a failback: MIB=16 changed at each site; BROKEN=whole (root)
	$(call JUDGE,-timeout 30m -run '^TestBytesOnTheWire$$',-judge.rounds=$(or $(MIB),16))

.PHONY: linklimit
linklimit: deps ## check that bandwidth limits are met within 5 %, and that a seeded disk sends at most 1 % of its data (root)
	$(call JUDGE,-timeout 30m -run '^Test(LimitOfA|SeededDisk)',-link.minute)

.PHONY: relaytest
relaytest: deps ## test 20 hosts whose only relay is killed, wiped, cut off for 50 hours, filled and replaced; BROKEN=spool (root)
	$(call JUDGE,-timeout 60m -run '^TestRelayFaults$$',-relay.full)

.PHONY: relaybytes
relaybytes: deps ## measure network traffic with and without a relay, for 20 Debian clones and steady loads (root, 10 GiB)
	$(call JUDGE,-timeout 60m -run '^TestRelayBytes',-relay.full)

.PHONY: databases
databases: deps ## check PostgreSQL and SQLite at ROUNDS=40 recovery points and after failovers: SEED=n; BROKEN=stale (root)
	$(call JUDGE,-timeout 60m -run '^TestDatabases$$',-judge.rounds=$(or $(ROUNDS),40))

.PHONY: chaos
chaos: deps ## kill, pause, wipe and disconnect nodes under load for SECONDS=600: SEED=n; BROKEN=stale (root)
	$(call JUDGE,-timeout 120m -run '^TestChaos$$',-judge.time=$(or $(SECONDS),600)s)

.PHONY: vmcrash
vmcrash: deps ## kill each process at each step of vm protect and vm release; BROKEN=mirror (root)
	$(call JUDGE,-timeout 120m -run '^TestMoveSurvivesKills$$',-move.all)

.PHONY: vmlock
vmlock: deps ## check that QEMU and Redoubt never write to the same image at once; BROKEN=lock (root)
	$(call JUDGE,-run '^TestImageHasOneWriter$$')

.PHONY: corpus
corpus: deps ## fail 21 VM definitions over and back, with three pairs of libvirt versions; MACHINE=REGEXP (root)
	$(GO) test -count=1 -v -timeout 120m ./systest -run '^TestCorpus(|WithBackports|FromNewerHome)$$/$(MACHINE)'

.PHONY: capturetest
capturetest: deps ## test snapshot capture on qcow2, raw and RBD, in a cluster and with faults: POINTS=200 MIGRATIONS=10 ONLY=REGEXP (root)
	$(GO) test -count=1 -v -timeout 120m ./systest -run '^TestCapture$(ONLY)' -skip Benchmark -args -capture.every -capture.points=$(or $(POINTS),200) -capture.migrations=$(or $(MIGRATIONS),10)

.PHONY: servertest
servertest: deps ## protect an emulated Debian server, and fail it over and back under BIOS and UEFI: ONLY=REGEXP (root, 45 minutes)
	$(GO) test -count=1 -v -timeout 120m ./systest -run '^TestServer($(or $(ONLY),StaysProtected|UnplannedFailover|PlannedFailover))'

.PHONY: siteyear
siteyear: deps ## run a year's administrative tasks in random order, 2 minutes per round: ROUNDS=10 SEED=n
	$(call JUDGE,-timeout 120m -run '^TestSiteYear$$',-judge.rounds=$(or $(ROUNDS),10))

.PHONY: groups
groups: deps ## measure lag, memory and file descriptors with GROUPS=1000 small groups on three nodes; SEED=n (3 minutes)
	$(call JUDGE,-timeout 60m -run '^TestManyGroups$$',-judge.rounds=$(or $(GROUPS),1000))

.PHONY: policies
policies: deps ## test a policy change for GROUPS=1000 groups, a tenth of them on an offline host (2 minutes)
	$(call JUDGE,-timeout 60m -run '^TestPolicyReachesAllGroups$$',-judge.rounds=$(or $(GROUPS),1000))

.PHONY: pushtest
pushtest: deps ## test host install over ssh on HOSTS=20 booted machines, three of them faulty (root)
	$(call JUDGE,-timeout 60m -run '^TestPushInstallation$$',-judge.rounds=$(or $(HOSTS),20))

.PHONY: guest
guest: deps ## test the kernel's NBD client and power cuts in a QEMU guest
	$(GO) test -count=1 -v -timeout 20m -run 'TestKernelClient|TestDatabaseGuest|TestDaemonIsKnown|TestPhysicalDisks|TestMirrorOfRaw' ./systest -args -guest.systemd

.PHONY: demo-relay
demo-relay: build ## demonstrate a relay, with outages of the relay and of the secondary site
	bin/redoubt demo --relay

##@ Benchmarks

.PHONY: bench
bench: build ## compare speed with Ceph's while replicating and after a failover, and measure idle cost, into bench/results (root, 35 minutes)
	@bash scripts/deps.sh --system nbd-server=nbd-server rsync=rsync ceph-mon=ceph-mon ceph-osd=ceph-osd /usr/lib/x86_64-linux-gnu/qemu/block-rbd.so=qemu-block-extra || echo "bench: continuing without the missing tools"
	$(GO) run ./bench $(BENCH)

.PHONY: bench-compare
bench-compare: deps ## compare the speed of revision BASE with the working tree; BENCH="-match fsync"
	@[ -n "$(BASE)" ] || { echo "usage: make bench-compare BASE=REVISION [BENCH=FLAGS]" >&2; exit 2; }
	$(GO) run ./bench -compare "$(BASE)" $(BENCH)

.PHONY: rto
rto: build ## measure the time to open a recovery point, with 10^3 to 10^6 segments and disks up to 16 TiB: RTO="-history 1000"; RTO="-cost 1,10,100" measures cost per byte by history length (10 minutes, 5 GiB)
	$(GO) run ./bench/rto $(RTO)

.PHONY: console-year
console-year: deps build ## measure the time to show a group with a year of history (10^6 segments) in the console; RTO="-history 10000" (5 GiB)
	$(GO) run ./bench/rto -page -history 1000000 -disk-gib 1024 $(RTO)

.PHONY: rto-failover
rto-failover: build ## measure failover times and write downtime for several disk sizes and lags; RTO="-disk-gib 1" (17 minutes, 10 GiB)
	$(GO) run ./bench/failover $(RTO)

.PHONY: bench-relay
bench-relay: deps build ## measure lag and the write downtime of a planned failover, with and without a relay (root, 4 minutes)
	$(GO) run ./bench/relay $(BENCH)

.PHONY: bench-target
bench-target: deps build ## measure node throughput for one and eight groups against nbdcopy, and export speed; BENCH="-mib 256 -rounds 1" (5 minutes)
	$(GO) run ./bench/target $(BENCH)

.PHONY: bench-proof
bench-proof: build ## measure repeated and background verification of a 1 TiB disk with 10 GiB of data; BENCH="-data-mib 1024" (15 minutes, 40 GiB)
	$(GO) run ./bench/proof $(BENCH)

.PHONY: bench-age
bench-age: ## count what a history costs during a simulated year, on disks of MIB=4 and ten times that; LOAD=uniform, 80-20 or files
	$(GO) test ./target -timeout 0 -run '^$$' -bench '^BenchmarkAge$$/$(LOAD)' -benchtime 1x -args -age.mib=$(or $(MIB),4)
	$(GO) test ./cluster/catalog -run '^$$' -bench '^BenchmarkPackMemory$$' -benchtime 1x

.PHONY: bench-capture
bench-capture: deps ## measure RPO, guest throughput, traffic and idle cost of snapshot capture; ROUNDS=3 (root, 5 minutes)
	$(GO) test -count=1 -v -timeout 60m ./systest -run '^TestCaptureBenchmark$$' -args -capture.rounds=$(or $(ROUNDS),3)

.PHONY: bench-server
bench-server: deps ## measure lag, write rate, traffic and idle cost of an emulated protected server; ROUNDS=3 (root, 12 minutes)
	$(GO) test -count=1 -v -timeout 60m ./systest -run '^TestServerBenchmark$$' -args -server.rounds=$(or $(ROUNDS),3)

##@ The console

.PHONY: console
console: ## build console/dist from console/web; commit the result
	bash scripts/console.sh build

PLAYWRIGHT = $(GO) test -count=1 -v -timeout 30m ./systest -run '^TestConsole$$' -args -console.args='$(1)'

.PHONY: console-test
console-test: deps console ## test the console in Chromium against a real site; SPEC=timeline runs one file
	$(call PLAYWRIGHT,$(SPEC) --project=specs)

.PHONY: console-groups
console-groups: deps console ## test scrolling and searching in the console with GROUPS=1000 real groups
	SITE_GROUPS=$(or $(GROUPS),1000) $(call PLAYWRIGHT,--grep=many.groups --project=specs)

.PHONY: screenshots
screenshots: deps console ## regenerate docs/images from a running demo
	@bash scripts/deps.sh pngquant=pngquant
	$(call PLAYWRIGHT,--project=screenshots)
	pngquant --force --strip --nofs --ext .png docs/images/console-*.png

##@ Packages and cleaning up

.PHONY: package
package: ## build .deb and .rpm packages in dist/, with checksums and SBOMs: ARCH="amd64 arm64" VERSION=1.2.3
	bash scripts/package.sh $(ARCH)

.PHONY: release
release: ## build the packages, archives, checksums and SBOMs of the last commit in dist/: ARCH="amd64 arm64"; SIGNING_KEY=KEY adds apt and dnf repositories
	bash scripts/release.sh $(ARCH)

.PHONY: uninstall
uninstall: ## remove the installed files, keeping configuration and data; first run systemctl disable --now redoubtd
	rm -f $(addprefix $(DESTDIR)$(PREFIX)/bin/,redoubt redoubtd redoubt-vcenter) $(addprefix $(DESTDIR)/etc/systemd/system/,$(UNITS)) $(DESTDIR)$(PREFIX)/lib/sysusers.d/redoubt.conf
	rm -rf $(DESTDIR)$(PREFIX)/share/doc/redoubt $(DESTDIR)$(PREFIX)/share/redoubt/checks $(DESTDIR)/var/cache/redoubt-files

.PHONY: clean
clean: ## remove bin and dist
	rm -rf bin dist
