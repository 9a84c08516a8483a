# Everything that is done with this tree. `make check` is what CI runs, and nothing else is.

SHELL       := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS   += --no-print-directory

BIN     := $(CURDIR)/bin
VERSION ?= $(shell git -c safe.directory='*' describe --tags --always --dirty 2>/dev/null || echo unknown)
LDFLAGS := -s -w -X main.release=$(VERSION)

export PATH    := $(BIN):$(shell go env GOPATH)/bin:$(PATH):/usr/sbin
export GOFLAGS := -buildvcs=false $(LEAN)
# Releases are built without cgo, so everything else is too and shares their build cache. Only the race detector needs it.
export CGO_ENABLED := 0

# Big tools are pinned here, not in go.mod, so that what they depend on stays out of what we ship. These take minutes to build.
TOOLS := \
	github.com/versity/versitygw/cmd/versitygw@v1.8.0 \
	github.com/google/go-containerregistry/cmd/crane@v0.22.1
LINTER := v2.15.0
# chaos/kube/go.mod has the same versions of the libraries of Kubernetes, so that they are compiled once.
HELM   := helm.sh/helm/v3/cmd/helm@v3.22.0
# Where there is micromamba, these two come built from conda-forge, some releases older. A linter reads no Go that is newer
# than the one that built it.
PREBUILT_HELM   := kubernetes-helm 3.19.0
PREBUILT_LINTER := golangci-lint 2.12.2
PREBUILT_BY     := go1.26

# What a change of a .proto file needs, and nothing else.
PROTO_TOOLS := \
	github.com/bufbuild/buf/cmd/buf@v1.75.0 \
	google.golang.org/protobuf/cmd/protoc-gen-go@v1.36.12 \
	google.golang.org/grpc/cmd/protoc-gen-go-grpc@v1.6.2 \
	connectrpc.com/connect/cmd/protoc-gen-connect-go@v1.21.1

# command:package of Debian, one per need.
PACKAGES := gcc:gcc haproxy:haproxy skopeo:skopeo curl:curl wget:wget ip:iproute2 iptables:iptables mkfs.ext4:e2fsprogs mount:mount
# Where systemd runs, Debian starts an nginx of its own on port 80; the tests do not touch it.
PACKAGES += nginx:nginx $(if $(wildcard /etc/debian_version),/usr/lib/nginx/modules/ngx_stream_module.so:libnginx-mod-stream)
# The same holds for rsyslogd, to which a node sends its audit trail, and for the LDAP server slapd.
PACKAGES += rsyslogd:rsyslog /usr/sbin/slapd:slapd
# And for Prometheus, whose promtool tests the alerts.
PACKAGES += promtool:prometheus
# The ACME test server, and setfacl for credentials as systemd passes them.
PACKAGES += pebble:pebble setfacl:acl

# For make soak and make e2e.
SOAK_PACKAGES := podman:podman mmdebstrap:mmdebstrap
# Distribution, from which the runbook copies. Where systemd runs, Debian starts one on port 5000; the tests start their own.
SOAK_PACKAGES += docker-registry:docker-registry
# It draws the dashboard.
SOAK_PACKAGES += chromium:chromium
# They write layouts to import, sign, and scan.
SOAK_TOOLS := \
	github.com/regclient/regclient/cmd/regctl@v0.11.7 \
	oras.land/oras/cmd/oras@v1.3.6 \
	github.com/sigstore/cosign/v3/cmd/cosign@v3.1.1 \
	golang.org/x/vuln/cmd/govulncheck@v1.11.0
COSIGN2 := 2.5.0
TRIVY   := 0.70.0

# For make browser. Without the font, Chinese is drawn as boxes.
BROWSER_PACKAGES := chromium:chromium chromedriver:chromium-driver
BROWSER_PACKAGES += $(if $(wildcard /etc/debian_version),/usr/share/fonts/truetype/wqy/wqy-microhei.ttc:fonts-wqy-microhei)

# Clients that take minutes to install, for make e2e alone. Debian starts a dockerd of its own with docker.io where systemd
# runs; the tests do not touch it and start theirs.
E2E_TOOLS    := $(HELM)
E2E_PACKAGES := docker:docker.io dockerd:docker.io containerd:containerd ctr:containerd buildah:buildah

# End-to-end tests that need minutes of real time, for make soak: a new one is in make check until it is named here. What they
# ask is asked there in a shorter way: by TestChaos (garbage, backups, a restore and changes of members under load), by
# testdata/script of cmd/pontoon and by the tests of the packages.
SOAK := ^(TestClientsPushAndPullWhileTheLeaderDies|TestLayoutsOfRealImagesHoldWhatTheyName|TestPushSpreadOverTheNodes|TestClusterChurnsUnderLoad|$\
TestDoctorEndsInTimeWhateverHangs|TestGarbageIsCollectedUnderLoad|TestGarbageIsCollectedUnderLoadBesideBackups|TestALostClusterIsRestoredFromItsBucket|$\
TestWebhooksLoseNothingWhileLeadersDie|TestNotificationsAreThoseOfDistribution|$\
TestClientsLogInAndAreRefusedAsRulesSay|TestClientsPushForLongerThanTheirIDTokenLives|TestLeadersEndInTheMiddleOfRetention|$\
TestEveryAlertFiresByItsCauseAndClears|$\
TestTwoHundredClientsHaveS3SendEachColdLayerOnce|TestCachesFailNoPullAndForgetWhatIsCollected|$\
TestClientsTellOfAFreeze|TestAPromotionNeedsNoStore|$\
TestOneNodeOrdersTheCertificateAndAllServeIt|TestSecretsAreFollowedWhereTheyLive|$\
TestTheRunbookDoesPlannedWork|TestTheRunbookExplainsEachSymptom|$\
TestPeopleOfADirectoryLogInAsThePagesSay|$\
TestOutsidersAreCountedAndComeBack|TestRemotesShareABudgetAndOutlastLeadersAndSecrets|TestAProxyFetchesOnce|$\
TestImportFetchesAllOfARegistryOnce|TestImportHasTheRightsOfItsCaller|TestImportGoesOnUnderKills|TestImportReadsWhatToolsWrite|$\
TestWhatDistributionWroteIsAdopted|TestWhatOthersLeftBehindIsExplained|TestAnAdoptionGoesOnAfterKills|TestTagsComeFromHarborsAPI|$\
TestSettlingSurvivesKills|TestAMirrorPushesUnderKills|TestAMirrorPullsUnderKills|TestTwoWayMirrorsComeToRest|$\
TestAScanGoesOnUnderANewLeaderWithTheRightToOneImage|TestTrivyScansWithADatabaseThatLiesInPontoon|$\
TestAttestationsAreListedAndHonouredVEXCounts|TestClientsSignaturesOfEachKindStayWithTheirImage|$\
TestImagesMeetThePolicyOnEachWayToMoveATag|TestAPlantedDefectGoesFromPushToExemption|TestTheAlertsOfVerdictsFireAndClear|$\
TestTheConsoleInABrowser|TestPullCommandsOfTheConsoleRun|TestTheNextLeaderEndsARemovalThatWasCut|$\
TestADrillBesideTheClusterCostsItNothing|TestLeadersStayOnABusyMachine|TestHostsAreRebuiltWithThisRelease|TestNodesAreUpgradedAndRollBack)$$

BINARIES = -binary=$(BIN)/pontoon -faultsbinary=$(BIN)/pontoon-faults \
	-chaos.first=$(BIN)/pontoon-first -chaos.previous=$(BIN)/pontoon-previous

# Other servers, which are not installed here. A name is looked for on the PATH; a path must hold in the folder chaos too.
program = $(if $(findstring /,$(1)),$(abspath $(1)),$(1))
PEERS = -peer.distribution='$(call program,$(PEER_DISTRIBUTION))' -peer.zot='$(call program,$(PEER_ZOT))' \
	-peer.zotsync='$(call program,$(PEER_ZOTSYNC))' -peer.nginx='$(call program,$(PEER_NGINX))' -peer.s3='$(call program,$(PEER_S3))'

# What runs concurrently enough for the race detector to pay for its time.
RACE := ./meta/... ./blobs/... ./cluster/... ./api/...

# Tests of one package side by side: those of ./cluster and ./chaos wait for nodes most of the time.
PARALLEL := 4

# Tests sync all the time: their files are in memory, where that has room.
SCRATCH = export GOTMPDIR=$${TMPDIR:-/tmp} TMPDIR=$$(.ci/scratch);

FUZZTIME ?= 30s
TIMES    ?= 20
KILLS    ?= 20
CYCLES   ?= 25
MILLION  ?= 10000 100000 1000000

.PHONY: help
help: ## list the targets
	@awk -F':.*## ' '/^[a-z0-9-]+:.*## / { printf "  %-13s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: build
build: ## build the static binary bin/pontoon with its version number
	@mkdir -p $(BIN)
	go build -ldflags '$(LDFLAGS)' -o $(BIN)/pontoon ./cmd/pontoon

.PHONY: release
release: ## build archives, Debian packages, the image, SBOMs and checksums in dist/ (VERSION=v1.2.3, SYSTEMS=linux/amd64,...)
	rm -rf dist
	go run ./deploy/release $(if $(filter-out file,$(origin VERSION)),-version="$$VERSION") $(if $(SYSTEMS),-systems="$$SYSTEMS")

# It breaks on command, for the tests of chaos alone: see cmd/faults/doc.go.
.PHONY: faults
faults: ## build bin/pontoon-faults, which has fault injection for tests; never release it
	@mkdir -p $(BIN)
	go build -tags faults -ldflags '$(LDFLAGS)' -o $(BIN)/pontoon-faults ./cmd/pontoon

.PHONY: demo
demo: build ## build and run three nodes and a load balancer on 127.0.0.1:5000 (ONCE=1 exits automatically)
	@$(BIN)/pontoon demo $(if $(ONCE),--once)

# First what all others would compile as well, then the steps side by side: most tests wait, and two cores have other work
# meanwhile, so those that wait most begin first. Each step is printed whole when it has ended.
#
# On a fresh machine half of the time is the compiler's. So it writes nothing for debuggers, inlines only where tests spend their
# time, and does not optimise large libraries of which little runs.
HOT   := std $(addsuffix /...,github.com/cockroachdb/pebble google.golang.org/protobuf golang.org/x/crypto golang.org/x/tools honnef.co)
LARGE := $(addsuffix /...,k8s.io sigs.k8s.io helm.sh $(addprefix github.com/,envoyproxy cncf Azure gogo golangci versity aws/aws-sdk-go-v2/service))
compile = $(foreach pattern,$(1),'-gcflags=$(pattern)=-dwarf=false -d=checkptr=0 $(2)')
.PHONY: check
check: export LEAN := $(call compile,all,-l) $(call compile,$(HOT)) $(call compile,$(LARGE),-N -l)
check: export BRIEF := 1
check: ## run the same steps as CI: formatting, lint, protobuf and compatibility checks, build and tests (the slowest are shortened)
	@$(MAKE) -j2 --output-sync=target SHELL=$(CURDIR)/.ci/timed format packages build
	@$(MAKE) -j2 --output-sync=target SHELL=$(CURDIR)/.ci/timed servers faults previous
	@$(MAKE) -j3 --output-sync=target SHELL=$(CURDIR)/.ci/timed $(addprefix -o ,packages build servers faults previous) \
		rest end-to-end race-core kube lint compatibility proto-check mod-check

.PHONY: tools
tools: packages servers linter ## install the missing tools that the checks need

.PHONY: packages
packages:
	@.ci/tools $(BIN) "$(PACKAGES)"

.PHONY: servers
servers: packages
	@.ci/tools $(BIN) "" $(TOOLS)

.PHONY: linter
linter:
	@mkdir -p $(BIN); if [[ $$(go env GOVERSION) = $(PREBUILT_BY).* ]] && .ci/prebuilt $(BIN) golangci-lint $(PREBUILT_LINTER); \
		then exit 0; fi; .ci/linter $(BIN) $(LINTER)

.PHONY: soak-tools
soak-tools: tools
	@.ci/tools $(BIN) "$(SOAK_PACKAGES)" $(SOAK_TOOLS)
	@[ -x $(BIN)/.cosign2/cosign ] || .ci/prebuilt $(BIN)/.cosign2 cosign cosign $(COSIGN2) || \
		.ci/tools $(BIN)/.cosign2 "" github.com/sigstore/cosign/v2/cmd/cosign@v$(COSIGN2)
	@ln -sf .cosign2/cosign $(BIN)/cosign2
	@command -v trivy >/dev/null || .ci/prebuilt $(BIN) trivy trivy $(TRIVY) || \
		echo "trivy is missing, and its test will fail: put it or micromamba on the PATH"

.PHONY: e2e-tools
e2e-tools: soak-tools ## install the clients that only make e2e needs: docker, containerd, buildah, helm
	@.ci/tools $(BIN) "$(E2E_PACKAGES)" $(E2E_TOOLS)

.PHONY: format
format: # fails when gofmt would change a file
	@out=$$(gofmt -l $$(find . -name '*.go' -not -path './bin/*' -not -path './.*/*')); \
	if [ -n "$$out" ]; then echo "gofmt would change:"; echo "$$out"; exit 1; fi

# golangci-lint asks all that go vet does. Its cache names files by where they were first seen, and once that checkout is gone
# it reports generated code and exceptions as faults: so each checkout has its own.
.PHONY: lint
lint: export GOGC := 400
lint: export GOMEMLIMIT := 4GiB
lint: export GOLANGCI_LINT_CACHE := $(BIN)/.lint$(CURDIR)
lint: linter ## golangci-lint, with the tags of a release and with those of the binary that breaks on command
	golangci-lint run --timeout 30m ./...
	cd chaos/kube && golangci-lint run --timeout 30m ./...
	golangci-lint run --timeout 30m --build-tags faults $$(grep -rl --include=*.go '^//go:build.*faults' . | xargs -n1 dirname | sort -u)

# All but the end-to-end tests, what only they use, and S3. What starts nodes or takes seconds leaves itself out by testing.Short:
# a new test is in.
.PHONY: quick
quick: ## run the tests that start no node (metadata rules, stores and API) in under a minute; use after each edit
	@$(SCRATCH) go test -short -timeout 5m $$(go list ./... | grep -vE '/(chaos|chaos/(check|proxy)|blobs/s3)$$') | { grep -v 'no test files' || true; }

# The timeouts end what hangs. They are several times what a busy machine of two cores takes.
.PHONY: test
test: build end-to-end kube ## run the tests of make check at full length, without the race detector; the end-to-end tests start real processes
	$(SCRATCH) go test -timeout 30m -parallel $(PARALLEL) $$(go list ./... | grep -v '/chaos$$')

.PHONY: end-to-end
end-to-end: servers build faults previous
	$(SCRATCH) go test -count=1 -vet=off -v -timeout 30m -parallel $(PARALLEL) ./chaos -skip '$(SOAK)|^TestInstalls' $(BINARIES) | .ci/terse

.PHONY: soak
soak: soak-tools browser-tools build faults previous ## run the end-to-end tests that take minutes, one at a time; then make test and make race, which make check runs only in short form
	go test -count=1 -v -timeout 2h -parallel 1 ./chaos -run '$(SOAK)' $(BINARIES) $(PEERS)
	@$(MAKE) test
	@$(MAKE) race

# Where one goroutine runs at a time, or idle nodes wait out simulated minutes, the detector would take seven times as long to say
# nothing.
UNRACED := TestTheSimulationCatches|TestEachRuleIsNeeded|TestNothingThatCountsIsLostWhateverTheInterleaving|$\
TestANodeThatWasAwayForMinutesIsFoundAtOnce|TestAnAskerThatLagsBehindDoesNotReadStaleState|TestADeposedCollectorDoesNoHarm|$\
TestACollectorThatIsKilledAnywhereLosesNothingAndLeaksNothing|TestACallThatFailsAnywhereLosesNothingAndLeaksNothing|$\
TestNoInterleavingGetsRoundAProtectedTag|TestAJudgementOfTagsIsBounded|TestRevisionsAndSecretsAreBounded|$\
TestACallThatHangsAnywhereIsGivenUp|TestVerifyFindsEachKindOfDifference|TestWhatIsPushedAgainBeforeTheCommandStays|$\
TestWhatNobodyFinishesIsGivenUpAfterADay|TestWhoeverIsKilledWhereverTheNextOneFinishes|TestALargeLogIsCutAndComesBack|$\
TestEveryLayerThatIsNeededIsLookedFor|TestWhateverIsWrongIsFoundAndNamed|TestADamagedFileIsFoundAndNamed|TestSchedulesAreDueAsTheyWere|$\
TestAMarkFindsWhatEachRowAloneSays|TestAPowerCutNeverShowsHalfARestore|TestTheOldSecretIsNeededAsLongAsItsTokens|$\
TestAJoinWaitsForTheQuorum|TestAMemberThatDoesNotAnswerKeepsNobodyFromJoining|TestDisksAreReplacedInTurnAsReadinessSays|$\
TestEveryCommandIsJudgedByWhoCausesIt|TestWritesPauseShortlyWhenALeaderIsGone

.PHONY: race
race: servers ## test all concurrent code with the race detector
	$(SCRATCH) CGO_ENABLED=1 go test -race -vet=off -timeout 45m -parallel $(PARALLEL) -skip '^($(UNRACED))$$' $(RACE)

# The part of make race that is in make check. A package of RACE is in it whole, and is not run again without the detector, unless
# it is named here: RACE_NONE costs too much there, to compile (the libraries of S3 and of signatures) or to run.
# Of RACE_SOME it has the tests of RACED, in which most happens at once.
RACE_NONE := ./meta ./meta/policy ./blobs/s3 ./cluster/owner ./cluster/backup ./cluster/gc ./cluster/schedule ./cluster/refusal ./api/admin \
	./blobs/ahead ./cluster/signature ./cluster/examine ./api/anatomy ./api/words
RACE_SOME := ./cluster ./cluster/transport ./cluster/notify ./api/oci ./api/proxy ./api/console
RACE_WHOLE = go list $(RACE) | grep -vxFf <(go list $(RACE_NONE) $(RACE_SOME))
RACED := UnderSimulatedFaults|Linearizable|UnderLoad|WritesGoOnWhen|AcrossAnInstall|ASecondSnapshot|ALock|ADuty|AFollowerGoesOn|$\
ANodeLeaves|ADeadVoter|AHungDiskOfTheLeader|Outlives|ThreeRafts|Instance|IsCut|ASnapshotArrives|NothingBehind|$\
Writer|ABroken|AStalledBody|ProposedTogether|PushesAndPulls|OverHTTP2|$\
ASlowReceiver|PullsWait|EachNodeServesALayer|ThirtyClients|AClientThatHangsUp|TheFetchingNodeDies|FewLists|$\
OnePageMore|AStreamThatIsLeft|ACallEndsWithItsPage|AnIssuerThatHangs

.PHONY: race-core
race-core: servers
	$(SCRATCH) CGO_ENABLED=1 go test -race -vet=off -timeout 30m -parallel $(PARALLEL) $(RACE_SOME) -run '$(RACED)'
	$(SCRATCH) CGO_ENABLED=1 go test -race -vet=off -timeout 30m -parallel $(PARALLEL) $$($(RACE_WHOLE)) | sed '/no test files/d'

.PHONY: rest
rest: servers build # the packages that race-core does not have whole
	$(SCRATCH) go test -vet=off -timeout 30m -p 3 -parallel $(PARALLEL) \
		$$(go list ./... | grep -vxFf <($(RACE_WHOLE)) | grep -v '/chaos$$') | sed '/no test files/d'

.PHONY: proto-tools
proto-tools:
	@.ci/tools $(BIN) "" $(PROTO_TOOLS)

.PHONY: generate
generate: proto-tools ## regenerate the code in proto/ and run the protobuf checks of make check
	buf generate --template proto/buf.gen.yaml
	@$(MAKE) proto-check

.PHONY: reference
reference: ## regenerate the pages in deploy/docs/reference after changing a setting, command, metric, alert or action
	go test -count=1 ./cmd/pontoon -run '^TestTheReferenceIsCurrent$$' -update

.PHONY: proto-check
proto-check: # the .proto files are well formed, generated code is current; no change that breaks the wire or the JSON
	@.ci/protos $(BIN) $(PROTO_TOOLS)

.PHONY: mod-check
mod-check: # go.mod and go.sum say exactly what is used
	go mod tidy -diff
	go -C chaos/kube mod tidy -diff
	go mod verify

.PHONY: fuzz
fuzz: ## run each fuzz target for FUZZTIME (30s)
	@for dir in $$(grep -rl --include='*_test.go' '^func Fuzz' . | xargs -r -n1 dirname | sort -u); do \
		for target in $$(grep -ho '^func Fuzz[A-Za-z0-9_]*' $$dir/*_test.go | cut -c6-); do \
			echo "$$dir $$target"; \
			go test $$dir -run '^$$' -fuzz "^$$target$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 1x; \
		done; \
	done

.PHONY: sim
sim: ## simulate NODES (3) nodes with faults for DURATION (1h) of simulated time (SEED=n reproduces the faults of a run)
	go test -count=1 -v -timeout 1h ./cluster -run '^TestTheClusterKeepsItsPromisesUnderSimulatedFaults$$' \
		-sim.duration=$(or $(DURATION),1h) -sim.nodes=$(or $(NODES),3) -sim.seed=$(or $(SEED),0)

.PHONY: conformance
conformance: servers build ## run the official OCI conformance suite TIMES (20) times on S3 and on a directory; needs CONFORMANCE=<path to the built suite> (RESTARTING=1 restarts nodes during the run; RULES=1 uses a robot account with access rules)
	@[ -x "$(CONFORMANCE)" ] || { echo "CONFORMANCE=<path> names the built suite: go build in the folder conformance of"; \
		echo "https://github.com/opencontainers/distribution-spec"; exit 2; }
	go test -count=1 -v -timeout 3h ./chaos -run '^TestConformance$$' -binary=$(BIN)/pontoon \
		-conformance=$(abspath $(CONFORMANCE)) -times=$(TIMES) $(if $(RESTARTING),-restarting) $(if $(RULES),-rules)

.PHONY: e2e
e2e: e2e-tools build ## as root: run the long end-to-end tests with every client, 1 GiB layers, KILLS (20) killed leaders, CYCLES (25) of membership changes and GC under load
	go test -count=1 -v -timeout 3h -parallel 1 ./chaos \
		-run '^(TestClients|TestContainerd|TestImagesMeet|TestPush|TestPullCommands|TestDoctorEnds|TestLeader|TestRolling|TestWritesPause|TestClusterChurns|TestGarbage|TestALostCluster|TestADrill)' \
		-binary=$(BIN)/pontoon -long -kills=$(KILLS) -cycles=$(CYCLES)
	@$(MAKE) runbook
	@$(MAKE) kube-e2e
	@$(MAKE) dialects
	@$(MAKE) installs

.PHONY: installs
installs: soak-tools build ## as root: test make release in two clones, go install, and the Debian package on three minimal hosts with systemd
	go test -count=1 -v -timeout 2h ./chaos -run '^TestInstalls' -binary=$(BIN)/pontoon

.PHONY: runbook
runbook: soak-tools build previous ## as root: run the commands of each runbook and of each symptom in deploy/docs/admin/troubleshooting.md on a cluster
	$(SCRATCH) go test -count=1 -v -timeout 1h -parallel $(PARALLEL) ./chaos -run Runbook $(BINARIES)

.PHONY: browser-tools
browser-tools: servers
	@.ci/tools $(BIN) "$(BROWSER_PACKAGES)"
	@.ci/axe $(BIN)

.PHONY: browser
browser: browser-tools build ## test the web console on three nodes with Chromium and axe-core (SHOTS=folder saves screenshots; STAY=10m first keeps the cluster running for your own browser)
	$(SCRATCH) cd chaos && go test -count=1 -v -timeout 2h -run '^TestTheConsoleInABrowser$$' -binary=$(BIN)/pontoon \
		-browser.shots='$(abspath $(SHOTS))' -browser.stay=$(or $(STAY),0s)

.PHONY: helm
helm: packages
	@.ci/prebuilt $(BIN) helm $(PREBUILT_HELM) || .ci/tools $(BIN) "" $(HELM)

# The tests of the chart that need minutes.
KUBE_LONG := ^TestARelease

.PHONY: kube
kube: helm servers build ## lint, render and decode the Helm chart; as root, also run the chart and the Compose file as local processes
	$(SCRATCH) go -C chaos/kube test -count=1 -vet=off -v -timeout 30m -parallel $(PARALLEL) -skip '$(KUBE_LONG)' | .ci/terse

.PHONY: kube-e2e
kube-e2e: helm servers build ## as root: test the Helm chart with simulated rollouts, scaling, lost disks and secret rotation
	$(SCRATCH) go -C chaos/kube test -count=1 -vet=off -v -timeout 1h -parallel 2 -run '$(KUBE_LONG)'

.PHONY: manifests
manifests: helm ## regenerate deploy/kubernetes.yaml after changing the Helm chart
	go -C chaos/kube test -count=1 -vet=off -run '^TestThePlainManifests' -update

.PHONY: dialects
dialects: servers ## simulate the documented behavior of each S3 service and test storage, GC, the ownership marker and backups over HTTP and HTTPS
	go test -count=1 -timeout 2h ./blobs/s3 ./cmd/pontoon -dialects \
		-run '^(TestTheSuiteOfAllStoresPassesInEachDialect|TestCollectionAndBackupsWorkOnEachService)$$'

# What make bench runs beside the loads of chaos/bench_test.go: Go benchmarks as go/package/name, and tests of chaos.
BENCH_GO    := go/meta/Apply go/meta/View go/meta/Parse go/api/oci/Upload go/api/console/TagsPage go/cmd/pontoon/Read \
	go/blobs/cache/HotRead go/blobs/ahead/PullFromAfar
BENCH_TESTS := $(addprefix TestFigures,BesideThePreviousRelease OfAHundredLargePushes OfAdoption OfAnImport OfAuthorisedReads OfExaminations OfIdleNodes \
	OfPullingThrough OfPullsBesideLogins OfRetention OfSilentLeaders)
chosen = $$(printf '%s\n' $(1) | grep -E -- '$(value ONLY)' || true)

.PHONY: bench
bench: servers build faults previous ## run the benchmarks and compare with PEER_DISTRIBUTION, PEER_ZOT and PEER_NGINX (ONLY=regexp, ROUNDS=3, JSON=bin/bench.json; see CONTRIBUTING.md)
	go test -c -o $(BIN)/chaos.test ./chaos
	@for name in $(call chosen,$(BENCH_GO)); do \
		go test ./$$(dirname $${name#go/}) -run '^$$' -bench "^Benchmark$${name##*/}" -benchtime 300ms -benchmem; \
	done
	@tests=$$(echo TestFiguresBesidePeers $(call chosen,$(BENCH_TESTS)) | tr ' ' '|'); \
	cd chaos && exec $(BIN)/chaos.test -test.run "^($$tests)$$" -test.v -test.timeout 2h -figures $(BINARIES) \
		-figures.only='$(value ONLY)' -figures.rounds=$(or $(ROUNDS),3) -figures.scale=$(or $(SCALE),1) \
		-figures.json='$(abspath $(or $(JSON),$(BIN)/bench.json))' $(PEERS)

.PHONY: bench-million
bench-million: servers build ## benchmark reads, pushes, restart, join, GC, snapshot and restore for each manifest count in MILLION, as in deploy/docs/reference/benchmarks.md (PREPARED=folder keeps the generated metadata)
	for n in $(MILLION); do go test -count=1 -v -timeout 3h ./chaos -run '^TestFiguresOf(ManyManifests|ForgettingAndRemembering)$$' \
		-binary=$(BIN)/pontoon -million=$$n -prepared=$(PREPARED) || exit; done

.PHONY: bench-nodes
bench-nodes: servers build ## benchmark joins, idle cost and pushes with 3 to 50 nodes, as in deploy/docs/reference/benchmarks.md
	go test -count=1 -v -timeout 1h ./chaos -run '^TestFiguresOfManyNodes$$' -binary=$(BIN)/pontoon -figures

.PHONY: drill
drill: servers build ## test restoring after all nodes are lost under load, restoring alongside a running cluster, and GC under load (10 minutes each)
	go test -count=1 -v -timeout 2h ./chaos -run '^(TestGarbage|TestALostCluster|TestADrill)' -binary=$(BIN)/pontoon -long

# .ci/releases lists the releases, and fails if the clone lacks one.
.PHONY: previous
previous: # bin/pontoon-COMMIT for each release; bin/pontoon-first and bin/pontoon-previous link to the oldest and the latest
	@mkdir -p $(BIN); rm -f $(BIN)/pontoon-first $(BIN)/pontoon-previous; \
	.ci/releases | while read -r commit tree; do \
		go -C "$$tree" build -ldflags "-s -w -X main.release=$$commit" -o $(BIN)/pontoon-$$commit ./cmd/pontoon; \
		[ -e $(BIN)/pontoon-first ] || ln -s pontoon-$$commit $(BIN)/pontoon-first; \
		ln -sf pontoon-$$commit $(BIN)/pontoon-previous; \
	done

.PHONY: compatibility
compatibility: build previous ## fail if a Go name, command, flag, setting, JSON field, route or metric of a release is missing
	@.ci/releases | go run ./cmd/released $(BIN)

.PHONY: chaos
chaos: servers build faults previous ## inject faults under load for DURATION (5m); the last line is the result (SEED=n reproduces the faults; FAULTS=kill-leader,... selects faults; BALANCED=1 measures availability through HAProxy, one fault at a time)
	go test -c -o $(BIN)/chaos.test ./chaos
	@cd chaos && exec $(BIN)/chaos.test -test.run '^(TestChaos|TestNodesAreUpgradedAndRollBack|TestHostsAreRebuiltWithThisRelease)$$' -test.v -test.parallel 1 -test.timeout 0 $(BINARIES) \
		-chaos.duration=$(or $(DURATION),5m) -chaos.seed=$(or $(SEED),0) -chaos.faults=$(FAULTS) -chaos.dir=$(DIR) \
		$(if $(BALANCED),-chaos.balanced)

.PHONY: churn
churn: servers build ## run CYCLES (25) of joins, leaves, kills, disk wipes, moves and leadership transfers under load (SEED=n reproduces a run)
	go test -count=1 -v -timeout 2h ./chaos -run '^TestClusterChurns' -binary=$(BIN)/pontoon \
		-cycles=$(CYCLES) $(if $(SEED),-seed=$(SEED))

.PHONY: chaos-exhibits
chaos-exhibits: servers ## apply each defect in chaos/exhibits to a copy of the tree and check that the tests detect it (ONLY=regexp selects defects)
	go run ./chaos/exhibits $(if $(ONLY),-only='$(ONLY)')
