# Redoubt. `make` or `make help` lists the targets.
SHELL := /bin/bash
GO ?= go
PREFIX ?= /usr/local
BIN ?= bin
LDFLAGS := -s -w
FUZZTIME ?= 10s
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
# RUN=REGEXP narrows a test target to the tests whose "PACKAGE TEST" matches. The runner
# reads it from the environment, so that make and the shell leave the expression alone.
TESTRUN = $(GO) run -trimpath ./scripts/testrun -run "$$TESTRUN_MATCH"
export TESTRUN_MATCH := $(if $(filter command line,$(origin RUN)),$(value RUN))
unexport RUN

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: build
build: ## bin/redoubtd and bin/redoubt
	$(GO) build -trimpath -ldflags '$(LDFLAGS)' -o bin/ ./cmd/redoubtd ./cmd/redoubt

.PHONY: deps
deps: ## install or name the Debian packages that tests need
	@bash scripts/deps.sh

.PHONY: demo
demo: build ## the whole way on loopback: protect, fail over, come back (under 3 minutes)
	bin/redoubt demo

.PHONY: demo-relay
demo-relay: build ## a tour through a relay: killed, back, and holding writes for an absent secondary
	bin/redoubt demo --relay

.PHONY: crashtest
crashtest: build ## the crash contract: SECONDS=60; BROKEN=1 shows that the judge sees broken builds
	bin/redoubt crashtest --seconds $(or $(SECONDS),60) --dir $(or $(DIR),bin) $(if $(filter-out 0,$(BROKEN)),--broken all)

.PHONY: powercut
powercut: deps ## power cuts of a real file system under redoubtd, about 1 s each: ROUNDS=200 (root)
	$(GO) test ./systest -run '^TestPowerCut' -count=1 -v -timeout 60m -args -powercut.rounds=$(or $(ROUNDS),200)

.PHONY: test
test: ## package tests and eleven scenarios with real daemons; needs only Go (5 minutes); RUN=REGEXP
	@$(TESTRUN) unit

.PHONY: test-system
test-system: ## real NBD clients, namespaces, mounts, crashes; installs its tools (root, 12 minutes)
	@bash scripts/deps.sh --system
	@$(TESTRUN) system
	@[ -n "$$TESTRUN_MATCH" ] || { $(MAKE) crashtest SECONDS=20 && $(MAKE) crashtest SECONDS=20 BROKEN=1; }

.PHONY: test-platform
test-platform: deps ## libvirt, booted Debian, packages, the browser (root)
	@$(TESTRUN) platform

.PHONY: test-share
test-share: deps ## the platform tests that the change since BASE touches, and this commit's share of the rest (root)
	@$(TESTRUN) share

.PHONY: test-all
test-all: deps ## before a release: every test at full size, race, all broken builds, fuzzing (root)
	@$(TESTRUN) all
	@[ -n "$$TESTRUN_MATCH" ] || { $(MAKE) crashtest SECONDS=20 && $(MAKE) crashtest SECONDS=20 BROKEN=1 && $(MAKE) fuzz; }

.PHONY: simulate
simulate: ## random commands and mishaps on a whole site in one process: MINUTES=10 SEED=n; REPLAY=file; BROKEN=name
	$(GO) test -trimpath -count=1 -v -timeout 0 ./cmd/redoubt -run '^TestSimulator$$' -args -sim.minutes=$(or $(MINUTES),10) \
		-sim.seed=$(or $(SEED),0) -sim.broken=$(BROKEN) -sim.replay=$(abspath $(REPLAY)) -sim.failures=$(or $(FAILURES),1) -sim.shrink=$(or $(SHRINK),5m) \
		-sim.folder=$(abspath bin/simulate)

.PHONY: fsstress
fsstress: deps ## kill -9 under ext4, xfs and btrfs on a protected disk: ROUNDS=30 in all; as root
	REDOUBT_FS_ROUNDS=$(or $(ROUNDS),30) $(GO) test -count=1 -v -timeout 60m -run 'TestFileSystems' ./systest

# The judges of failover and of the cluster; see docs/internals/testing.md.
# With BROKEN=name they check instead that this broken build is detected.
SEED_FLAG = -judge.seed=$(or $(SEED),0)
JUDGE = $(GO) test -count=1 -v ./systest $(if $(filter-out 0,$(BROKEN)),-timeout 30m -run '^TestBroken(?i)$(BROKEN)' -args $(SEED_FLAG),$(1) -args $(SEED_FLAG) $(2))

.PHONY: failovertest
failovertest: deps ## unplanned failovers in disasters of all kinds, about 6 s each: ROUNDS=50 SEED=n; BROKEN=receipt|orphans (root)
	$(call JUDGE,-timeout 120m -run '^TestUnplannedFailovers$$',-judge.rounds=$(or $(ROUNDS),50))

.PHONY: splitbrain
splitbrain: deps ## both sites write, then meet again: ROUNDS=20 SEED=n; BROKEN=fence (root)
	$(call JUDGE,-timeout 60m -run '^TestSplitBrain$$',-judge.rounds=$(or $(ROUNDS),20))

.PHONY: wirebytes
wirebytes: deps ## what a failback puts on the wire, counted by the kernel: MIB=16 changed on each side; BROKEN=whole (root)
	$(call JUDGE,-timeout 30m -run '^TestBytesOnTheWire$$',-judge.rounds=$(or $(MIB),16))

.PHONY: linklimit
linklimit: deps ## limits are met within 5 % over a minute, a seeded disk ships at most 1 %: counted by the kernel (root)
	$(call JUDGE,-timeout 30m -run '^Test(LimitOfA|SeededDisk)',-link.minute)

.PHONY: relaytest
relaytest: deps ## 20 hosts without a route; their relay is killed, wiped, cut off for 50 hours, full, replaced; every point is hashed; BROKEN=spool (root)
	$(call JUDGE,-timeout 60m -run '^TestRelayFaults$$',-relay.full)

.PHONY: relaybytes
relaybytes: deps ## bytes on the link with and without a relay, by the kernel: 20 clones of Debian, and steady loads (root, 10 GiB)
	$(call JUDGE,-timeout 60m -run '^TestRelayBytes',-relay.full)

.PHONY: databases
databases: deps ## PostgreSQL and SQLite on a protected disk, checked at ROUNDS=40 points and after planned and unplanned failover: SEED=n; BROKEN=stale|stop (root)
	$(call JUDGE,-timeout 60m -run '^TestDatabases$$',-judge.rounds=$(or $(ROUNDS),40))

.PHONY: chaos
chaos: deps ## nodes are killed, paused, wiped and cut off for SECONDS=600 under load: SEED=n; BROKEN=stale (root)
	$(call JUDGE,-timeout 120m -run '^TestChaos$$',-judge.time=$(or $(SECONDS),600)s)

.PHONY: vmcrash
vmcrash: deps ## each process is killed at each step of vm protect and vm release; BROKEN=mirror (root)
	$(call JUDGE,-timeout 120m -run '^TestMoveSurvivesKills$$',-move.all)

.PHONY: vmlock
vmlock: deps ## QEMU and Redoubt never have one image; BROKEN=lock (root)
	$(call JUDGE,-run '^TestImageHasOneWriter$$')

.PHONY: corpus
corpus: deps ## 21 machine definitions go to a runner and back, with three pairs of libvirt versions; MACHINE=REGEXP (root)
	$(GO) test -count=1 -v -timeout 120m ./systest -run '^TestCorpus(|WithBackports|FromNewerHome)$$/$(MACHINE)'

.PHONY: siteyear
siteyear: deps ## what an administrator's year brings, in random order, 2 minutes each: ROUNDS=10 SEED=n
	$(call JUDGE,-timeout 120m -run '^TestSiteYear$$',-judge.rounds=$(or $(ROUNDS),10))

.PHONY: groups
groups: deps ## a thousand small groups on three targets: lag, memory and descriptors; GROUPS=1000 SEED=n (3 minutes)
	$(call JUDGE,-timeout 60m -run '^TestManyGroups$$',-judge.rounds=$(or $(GROUPS),1000))

.PHONY: policies
policies: deps ## one command changes the policy of GROUPS=1000 groups, a tenth on a host that is off (2 minutes)
	$(call JUDGE,-timeout 60m -run '^TestPolicyReachesAllGroups$$',-judge.rounds=$(or $(GROUPS),1000))

.PHONY: pushtest
pushtest: deps ## one command installs HOSTS=20 booted machines through ssh, three of them faulty (root)
	$(call JUDGE,-timeout 60m -run '^TestPushInstallation$$',-judge.rounds=$(or $(HOSTS),20))

.PHONY: guest
guest: deps ## a QEMU guest attaches disks with its kernel's NBD client, and loses its power
	$(GO) test -count=1 -v -timeout 20m -run 'TestKernelClient|TestDaemonIsKnown|TestPhysicalDisks|TestMirrorOfRaw' ./systest -args -guest.systemd

.PHONY: race
race: ## the concurrent packages, and a failover and failback, under the race detector
	@$(TESTRUN) race

.PHONY: fuzz
fuzz: ## each fuzz target for FUZZTIME (default 10s)
	bash scripts/fuzz.sh $(FUZZTIME)

.PHONY: lint
lint: ## gofmt, vet, staticcheck, golangci-lint, shellcheck, actionlint, generated code, the console, the API
	bash scripts/lint.sh $(STATICCHECK)

.PHONY: bench
bench: deps build ## fio against loop devices and NBD servers, about 90 minutes; BENCH=-quick for 20; bench/results
	@bash scripts/deps.sh nbd-server=nbd-server || echo "bench: goes on without nbd-server"
	$(GO) run ./bench $(BENCH)

.PHONY: bench-compare
bench-compare: deps ## redoubt of the revision BASE against the working tree, like benchstat; BENCH="-match fsync"
	@[ -n "$(BASE)" ] || { echo "usage: make bench-compare BASE=REVISION [BENCH=FLAGS]" >&2; exit 2; }
	$(GO) run ./bench -compare "$(BASE)" $(BENCH)

.PHONY: rto
rto: build ## time to the first request on a point: 10^3 to 10^6 segments, disks to 16 TiB; RTO="-history 1000", or RTO="-cost 1,10,100": cost per byte by the length of the history (10 minutes, 5 GiB)
	$(GO) run ./bench/rto $(RTO)

.PHONY: console-year
console-year: deps build ## time until the console shows a group with a year of history in 10^6 segments; RTO="-history 10000" (5 GiB)
	$(GO) run ./bench/rto -page -history 1000000 -disk-gib 1024 $(RTO)

.PHONY: rto-failover
rto-failover: build ## RTO of test, planned and unplanned failover, and the writer's pause, over disk sizes and lags; RTO="-disk-gib 1" (6 minutes)
	$(GO) run ./bench/failover $(RTO)

.PHONY: bench-relay
bench-relay: deps build ## lag, and write downtime of a planned failover, with and without a relay (root, 4 minutes)
	$(GO) run ./bench/relay $(BENCH)

.PHONY: bench-target
bench-target: deps build ## ingest of one and eight groups beside nbdcopy, and a point into a file; BENCH="-mib 256 -rounds 1" (5 minutes)
	$(GO) run ./bench/target $(BENCH)

.PHONY: bench-proof
bench-proof: build ## a repeated proof of 1 TiB with 10 GiB of data, and the cost of a background pass (12 minutes, 30 GiB); BENCH="-data-mib 1024"
	$(GO) run ./bench/proof $(BENCH)

.PHONY: generate
generate: ## regenerate the admin RPC code and docs/reference/commands.md
	bash scripts/generate.sh
	$(GO) test -trimpath ./cmd/redoubt -run '^TestCommandReferenceIsCurrent$$' -update-reference

.PHONY: console
console: ## console/dist from console/web and the schema; commit it
	bash scripts/console.sh build

PLAYWRIGHT = $(GO) test -count=1 -v -timeout 30m ./systest -run '^TestConsole$$' -args -console.args='$(1)'

.PHONY: console-test
console-test: deps console ## the console in Chromium, on a real site: SPEC=timeline for one file
	$(call PLAYWRIGHT,$(SPEC) --project=specs)

.PHONY: console-groups
console-groups: deps console ## the overview scrolls and searches GROUPS=1000 real groups
	SITE_GROUPS=$(or $(GROUPS),1000) $(call PLAYWRIGHT,--grep=many.groups --project=specs)

.PHONY: screenshots
screenshots: deps console ## docs/images, from a live demo
	@bash scripts/deps.sh pngquant=pngquant
	$(call PLAYWRIGHT,--project=screenshots)
	pngquant --force --strip --nofs --ext .png docs/images/console-*.png

.PHONY: package
package: ## .deb and .rpm in dist/, with checksums and SBOMs: ARCH="amd64 arm64" VERSION=1.2.3
	bash scripts/package.sh $(ARCH)

# It does not build: sudo has neither Go in its PATH nor a right to the checkout.
.PHONY: install
install: ## what "make build" made, systemd unit, docs, examples and scripts, under PREFIX (default /usr/local)
	@[ -x $(BIN)/redoubt ] && [ -x $(BIN)/redoubtd ] || { echo "install: $(BIN) is empty: make build first, not as root" >&2; exit 1; }
	install -D -m 0755 -t $(DESTDIR)$(PREFIX)/bin $(BIN)/redoubt $(BIN)/redoubtd
	install -d $(DESTDIR)/etc/systemd/system $(DESTDIR)$(PREFIX)/share/doc/redoubt
	sed 's|/usr/bin/|$(PREFIX)/bin/|' packaging/redoubtd.service > $(DESTDIR)/etc/systemd/system/redoubtd.service
	install -m 0644 -t $(DESTDIR)/etc/systemd/system packaging/redoubtd.socket
	cp -R *.md docs packaging $(DESTDIR)$(PREFIX)/share/doc/redoubt/
	install -D -m 0644 -t $(DESTDIR)$(PREFIX)/share/doc/redoubt/admin/v1 admin/v1/*.proto
	install -D -m 0755 -t $(DESTDIR)$(PREFIX)/share/redoubt/checks packaging/checks/e2fsck
	cp -R packaging/examples $(DESTDIR)$(PREFIX)/share/doc/redoubt/

.PHONY: uninstall
uninstall: ## remove what "make install" made, after systemctl disable --now redoubtd; configuration and data stay
	rm -f $(DESTDIR)$(PREFIX)/bin/redoubt $(DESTDIR)$(PREFIX)/bin/redoubtd $(DESTDIR)/etc/systemd/system/redoubtd.service $(DESTDIR)/etc/systemd/system/redoubtd.socket
	rm -rf $(DESTDIR)$(PREFIX)/share/doc/redoubt $(DESTDIR)$(PREFIX)/share/redoubt/checks

.PHONY: clean
clean: ## remove what was built
	rm -rf bin dist
