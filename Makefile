# `make help` lists the targets, and chaos/README.md explains them. Tests are selected by folder, or by a mark in their
# source (.ci/marked). .ci/install pins the tools.

SHELL       := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS   += --no-print-directory

BIN     := $(CURDIR)/bin
# Without --git-dir, a source archive inside another repository would get that repository's version.
GIT     := git --git-dir=.git -c safe.directory='*' 2>/dev/null
# Without a version tag, git describe prints only the commit.
VERSION ?= $(or $(shell $(GIT) describe --tags --match='v[0-9]*' --always --dirty | sed 's/^[^v]/v0.0.0-&/'),unknown)
LDFLAGS := -s -w -X main.release=$(VERSION) -X github.com/pontoon-registry/pontoon/cmd/internal/cli.stampedCommit=$(shell $(GIT) rev-parse HEAD)

export PATH    := $(BIN):$(shell go env GOPATH)/bin:$(PATH):/usr/sbin
# With fewer garbage collections, large packages compile a fifth faster. -toolexec keeps the setting away from end-to-end tests.
# make lint runs go vet, so go test does not repeat it.
export GOFLAGS := -buildvcs=false -vet=off '-toolexec=env GOGC=400' $(if $(FRESH),-count=1) $(LEAN)
export PONTOON_TEST_BIN := $(BIN)
# Releases are built without cgo, and everything else shares their build cache. Only the race detector needs cgo.
export CGO_ENABLED := 0

# On a fresh machine, compiling takes half of the time. The following targets therefore omit debug information, inline only
# in packages where the tests spend their time, and do not optimize large libraries that are barely used.
HOT   := std $(addsuffix /...,github.com/cockroachdb/pebble google.golang.org/protobuf golang.org/x/crypto golang.org/x/tools honnef.co)
LARGE := $(addsuffix /...,k8s.io sigs.k8s.io helm.sh $(addprefix github.com/,envoyproxy cncf Azure gogo golangci versity aws/aws-sdk-go-v2/service))
gcflags = $(foreach pattern,$(1),'-gcflags=$(pattern)=-dwarf=false -d=checkptr=0 $(2)')
demo test check chaos-exhibits: export LEAN := $(call gcflags,all,-l) $(call gcflags,$(HOT)) $(call gcflags,$(LARGE),-N -l)
test check: export BRIEF := 1

# STEPS runs targets, and prints their progress and duration.
STEPS    = $(MAKE) SHELL=$(CURDIR)/.ci/timed
export STEP = $@
# MEMORY puts all temporary files in memory, if there is enough. SCRATCH keeps t.TempDir, and thus the nodes' data, on the disk.
MEMORY   = export TMPDIR=$$(.ci/scratch);
SCRATCH  = export GOTMPDIR=$${TMPDIR:-/tmp}; $(MEMORY)
# UNIT lists the folders with tests of the product's packages. The slowest come first, so that they do not run alone at the end.
# blobs/s3 belongs to test-services, and TOOLS to test-tools.
TOOLS    = ./cmd/released ./cmd/internal/testsupport/producttest/site ./meta/internal/replay
SLOWEST  = ./cmd/internal/cli ./cluster ./cmd/internal/{testsupport/producttest,server} ./meta ./cluster/{gc,backup,transport} ./api/console ./blobs/{gcs,fs} \
	./cmd/internal/{recovery/verification,p2p/agent,p2p/tracker}
UNIT     = $$(go list -find -f '{{if or .TestGoFiles .XTestGoFiles}}.{{slice .ImportPath (len .Module.Path)}}{{end}}' \
	$(SLOWEST) ./{api,cluster,blobs,cmd,meta,proto,deploy}/... | grep -vx $(addprefix -e ,./blobs/s3 $(TOOLS)))
TEST     = .ci/test -timeout 30m -parallel $(PARALLEL)
# E2E runs one package at a time. Tests that start nodes mostly wait, so PARALLEL of them run at once.
E2E      = go test -count=1 -v -p 1
PARALLEL := 4
# make test compiles or tests this many packages at once.
PACKAGES := 5
SERIAL   = $(if $(filter 1 2,$(shell getconf _NPROCESSORS_ONLN)),-toolexec $(CURDIR)/.ci/toolexec)
MISTAKES = -mistakes.seed=$(or $(SEED),0) -mistakes.pairs=$(PAIRS) -mistakes.with=$(WITH) -mistakes.store=$(or $(STORE),directory)

TIMES  ?= 20
KILLS  ?= 20
# SHARD=2/4 runs the second of four parts of a target in SHARDED.
SHARD  := 1/1

# No target is a file.
.PHONY: $(shell sed -n 's/^\([a-z][a-z0-9-]*\):.*/\1/p' $(firstword $(MAKEFILE_LIST)))

help: ## list the targets
	@awk -F':.*## ' '/^## / { print "\n" substr($$0, 4) } /^[a-z0-9-]+:.*## / { printf "  %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

## Build

build: ## build the static binary bin/pontoon
	go build $(SERIAL) -ldflags '$(LDFLAGS)' -o $(BIN)/pontoon ./cmd/pontoon

demo: ## run three nodes and a load balancer on 127.0.0.1:5000, with logins and sample projects (ONCE=1 exits automatically)
	@echo "Compiling, which takes a few minutes the first time."
	@$(MAKE) build
	@$(BIN)/pontoon demo --sample $(if $(ONCE),--once)

release: ## build archives, Debian packages, the image, the chart, the install script, SBOMs and checksums in dist/ (VERSION=v1.2.3, SYSTEMS=linux/amd64,...)
	rm -rf dist
	go run ./deploy/release $(if $(filter-out file,$(origin VERSION)),-version="$$VERSION") $(if $(SYSTEMS),-systems="$$SYSTEMS")

terraform-provider: ## build the Terraform and OpenTofu provider into the plugin folder PLUGINS (~/.terraform.d/plugins)
	go -C deploy/terraform build -ldflags '-s -w' -o \
		"$(abspath $(or $(PLUGINS),$(HOME)/.terraform.d/plugins))/terraform.local/pontoon-registry/pontoon/0.0.1/$$(go env GOOS)_$$(go env GOARCH)/terraform-provider-pontoon"

site: install-site ## build the manual as a website in bin/site; a broken link or anchor fails
	PYTHONDONTWRITEBYTECODE=1 mkdocs build --config-file deploy/site/mkdocs.yml

faults: ## build bin/pontoon-faults, which has fault injection for tests; never release it
	go build -tags faults -ldflags '$(LDFLAGS)' -o $(BIN)/pontoon-faults ./cmd/pontoon

previous: # bin/pontoon-COMMIT for each release; bin/pontoon-first and bin/pontoon-previous link to the oldest and the latest
	@rm -f $(BIN)/pontoon-first $(BIN)/pontoon-previous; \
	.ci/releases | while read -r commit tree; do \
		go -C "$$tree" build -ldflags "-s -w -X main.release=$$commit" -o $(BIN)/pontoon-$$commit ./cmd/pontoon; \
		[ -e $(BIN)/pontoon-first ] || ln -s pontoon-$$commit $(BIN)/pontoon-first; \
		ln -sf pontoon-$$commit $(BIN)/pontoon-previous; \
	done

tools: ## install the missing tools that make check needs
	@.ci/install test browser helm tofu lint api site

e2e-tools: ## install the clients that make soak and make e2e need
	@.ci/install test soak clients

install-%:
	@.ci/install $*

## Generate

generate: install-proto ## regenerate the code in proto/ and check the .proto files
	buf generate --template proto/buf.gen.yaml
	@.ci/protos

reference: ## regenerate deploy/docs/reference after changing a setting, command, metric, alert, action or the admin API
	run=$$(.ci/marked reference cmd/internal/cli api/admin); go test -count=1 ./cmd/internal/cli ./api/admin -run "$$run" -update
	go -C deploy/terraform test -count=1 . -update

manifests: install-helm ## regenerate deploy/kubernetes.yaml after changing the Helm chart
	run=$$(.ci/marked manifests chaos/kube); go -C chaos/kube test -count=1 -run "$$run" -update

screenshots: install-browser install-screenshots build ## regenerate deploy/docs/images from the demo after changing the console
	run=$$(.ci/marked screenshots chaos/browser); $(E2E) ./chaos/browser -run "$$run" -browser.images=$(CURDIR)/deploy/docs/images
	pngquant --force --ext .png --nofs --strip --speed 1 deploy/docs/images/*.png

## Test

quick: ## run the tests that start no node, in about a minute; use after each edit
	@$(MEMORY) $(TEST) -short -timeout 5m $(UNIT)

test: ## test the product's packages, with real nodes (FRESH=1 ignores cached results; BRIEF= runs the slowest tests at full length)
	@echo "Compiling, which takes a few minutes the first time."
	@$(STEPS) install-unit
	@$(STEPS) test-unit

check: test ## run everything that CI runs: make test, S3, Azure, lint, generated code, compatibility, race detector, end-to-end tests, Helm, Terraform, browser, site
	@$(STEPS) -j2 tools build previous faults
	@$(STEPS) -j3 $(addprefix -o ,build previous install-test install-helm install-tofu install-lint install-site) \
		test-system mod-check format proto-check race-ci test-services test-stores test-mistakes terraform lint replay compatibility kube test-tools site

# blobs/s3 and the tests marked //test:check need the S3 server, Azurite or root, or they test a test tool.
# test-unit omits them, and test-services runs them.
test-unit:
	@unit=$(UNIT); skip=$$(.ci/marked check $$unit); $(MEMORY) GOGC=400 $(TEST) $(SERIAL) -p $(PACKAGES) -skip "$$skip" $$unit
	@echo "Passed. Left to make check: the tests that need an S3 server, Azurite or root, and the tests of the test tools."

test-services: install-test ## as root: run the tests that make test omits: those with an S3 server, Azurite or mounts, and those of test tools
	$(MEMORY) $(TEST) ./blobs/s3
	@unit=$(UNIT); run=$$(.ci/marked check $$unit); \
		folders=$$(find $$unit -maxdepth 1 -name '*_test.go' | xargs grep -lE "^func $${run:1:-1}\(" | xargs dirname | sort -u); \
		$(MEMORY) $(TEST) -p 2 -run "$$run" $$folders

# The tests marked //test:browser are left to make browser and make screenshots.
test-system:
	skip=$$(.ci/marked browser chaos/browser); $(SCRATCH) $(TEST) -count=1 -p 1 -skip "$$skip" \
		./chaos $(addprefix ./chaos/,$(filter-out $(IN_OTHER_JOBS),e2e docs upgrade release browser))

test-stores:
	run=$$(.ci/marked stores-ci chaos/soak/drill); $(SCRATCH) $(TEST) -count=1 -parallel 2 ./chaos/soak/drill -run "$$run"

test-mistakes:
	run=$$(.ci/marked mistakes chaos/soak/drill); $(SCRATCH) $(TEST) -count=1 -parallel 2 ./chaos/soak/drill -run "$$run" -mistakes.seed=1

test-tools:
	$(SCRATCH) $(TEST) ./chaos/{bench,check,exhibits,proxy} ./chaos/internal/... $(TOOLS)

race: install-test build ## run all concurrent tests with the race detector
	all=$$(.ci/race list | sed 's,^,./,'); folders=$$(.ci/shard $(SHARD) words $(SLOWEST) $$all); \
		$(SCRATCH) .ci/race all -parallel $(PARALLEL) $$folders

race-ci:
	$(SCRATCH) .ci/race ci -parallel $(PARALLEL)

kube: install-helm build ## lint, render and decode the Helm chart, and load the Compose file
	$(SCRATCH) cd chaos/kube; ../../$(TEST) -count=1 .

terraform: install-tofu build ## test the Terraform provider with OpenTofu and real nodes (TOFU=terraform uses that program)
	go -C deploy/terraform test .
	$(MAKE) terraform-provider PLUGINS=$(BIN)/terraform-plugins
	$(SCRATCH) $(TEST) -count=1 ./chaos/terraform

format:
	@out=$$(gofmt -l $$(find . -name '*.go' -not -path './bin/*' -not -path './.*/*')); \
	if [ -n "$$out" ]; then echo "gofmt would change:"; echo "$$out"; exit 1; fi

# golangci-lint includes go vet. Its cache records absolute paths, so each checkout needs its own. It is outside the checkout,
# like Go's build cache, so that a fresh clone in the same place can use it.
lint: export GOGC := 400
lint: export GOMEMLIMIT := 4GiB
lint: export GOLANGCI_LINT_CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/pontoon/lint$(CURDIR)
lint: install-lint ## run golangci-lint on all code, and actionlint on the workflows
	golangci-lint run --timeout 30m ./...
	cd chaos/kube && golangci-lint run --timeout 30m ./...
	cd chaos/otelcol && golangci-lint run --timeout 30m ./...
	cd deploy/terraform && golangci-lint run --timeout 30m ./...
	golangci-lint run --timeout 30m --build-tags faults $$(grep -rl --include=*.go --exclude-dir=bin '^//go:build.*faults' . | xargs -n1 dirname | sort -u)
	actionlint .github/workflows/*.yml

vulncheck: install-vulncheck ## fail if pontoon or the Terraform provider imports a package with a known vulnerability (VULNDB=URL replaces vuln.go.dev)
	govulncheck -scan package $(if $(VULNDB),-db $(VULNDB)) ./cmd/pontoon
	govulncheck -scan package $(if $(VULNDB),-db $(VULNDB)) -C deploy/terraform .

compatibility: build previous ## fail if a Go name, command, flag, setting, JSON field, route, metric or exit code of a release has changed
	@.ci/releases | go run ./cmd/released $(BIN)

replay: ## fail if a release and the current code apply a log differently
	@$(MEMORY) .ci/replay $(BIN)

proto-check:
	@.ci/protos

mod-check:
	go mod tidy -diff
	go -C chaos/kube mod tidy -diff
	go -C chaos/otelcol mod tidy -diff
	go -C deploy/terraform mod tidy -diff

## Long tests

# Each item of SOAK and NIGHTLY is the arguments of one call of make, and one job of .github/workflows/nightly.yml.
PARTS   = $(sort $(shell find chaos/soak -name '*_test.go' -exec dirname {} +))
# HALF only distinguishes the two jobs; each run picks new seeds.
SOAK    = $(foreach part,$(PARTS),'soak PART=$(part)') $(foreach half,1 2,'product DURATION=30m HALF=$(half)') browser test-full race
NIGHTLY = $(SOAK) conformance docker containerd chaos 'chaos REGIONS=3 DURATION=30m' chaos-exhibits 'mistakes PAIRS=alone' dialects traces sim fuzz year

nightly-jobs: ## list the arguments of make for each nightly job
	@printf '%s\n' $(NIGHTLY)

# make qualify divides each of these targets into the given number of shards, so that each takes less than 45 minutes on two idle cores.
SHARDED = test-full/3 race/5 docker/2 chaos-exhibits/10 dialects/3 drill/5 installs/4 e2e-kubernetes/4
shards  = $(foreach n,$(notdir $(filter $(1)/%,$(SHARDED))),$(foreach k,$(shell seq $(n)),'$(1) SHARD=$(k)/$(n)'))

# make docker, drill, runbook, chaos and browser include these folders, and make mistakes includes the tests marked //test:unpaired.
qualify: export IN_OTHER_JOBS := docs browser unpaired
qualify: PARTS := $(filter-out $(addprefix chaos/soak/,clients drill runbook upgrade),$(PARTS))
qualify: ## as root: run the next 45 minutes of the tests that a release must pass, and record the results (SINCE=commit, ONLY=regexp, LIMIT=seconds)
	@.ci/qualify $(foreach job,$(NIGHTLY) drill runbook installs e2e-compose e2e-kubernetes,$(or $(call shards,$(job)),$(job)))

soak: build faults previous ## run each folder of chaos/soak, an hour of make product, and make browser, test-full and race (PART=chaos/soak/FOLDER runs one folder)
ifdef PART
	@.ci/install test soak browser
	$(E2E) -timeout 2h -parallel 1 ./$(PART)
else
	@failed=; for part in $(SOAK); do $(MAKE) $$part || failed+=" 'make $$part'"; done; \
	[ -z "$$failed" ] || { echo "failed:$$failed"; exit 1; }
endif

test-full: tools build faults previous ## as root: run the tests of the product's packages and the end-to-end tests of make check at full length
	@targets=$$(.ci/shard $(SHARD) words test-services test-system test test-tools kube); \
		for target in $$targets; do $(MAKE) $$target BRIEF=; done

docker: e2e-tools build faults ## as root: push, pull and log in with Docker and all other clients, while leaders are killed and connections are cut
	run=$$(.ci/shard $(SHARD) tests chaos/soak/clients); LONG=1 $(E2E) -timeout 3h -parallel 1 ./chaos/soak/clients -run "$$run"
ifeq ($(dir $(SHARD)),$(notdir $(SHARD))/) # the last shard
	run=$$(.ci/marked docker chaos/e2e); LONG=1 $(E2E) -timeout 30m ./chaos/e2e -run "$$run"
endif

containerd: e2e-tools build faults ## as root: test agents, pull-through caches and offline pulls with containerd, and Docker Content Trust
	LONG=1 $(E2E) -timeout 1h -parallel 1 ./chaos/containerd

e2e: e2e-tools build faults previous ## as root: run the long tests with every client, 1 GiB layers, KILLS (20) leaders and CYCLES (30) of membership changes
	LONG=1 $(E2E) -timeout 3h -parallel 1 ./chaos/e2e -kills=$(KILLS)
	LONG=1 $(E2E) -timeout 3h -parallel 1 ./chaos/soak/leader
	@LONG=1 $(MAKE) docker containerd churn drill
	@$(MAKE) runbook dialects installs e2e-compose e2e-kubernetes

chaos: install-test build faults previous ## inject faults under load for DURATION (5m); the last line is the result (SEED, FAULTS=kill-leader,..., REGIONS=3, BALANCED=1, DIR, PAUSES=4 for less load)
ifndef REGIONS
	$(E2E) -timeout 1h -parallel 1 ./chaos/soak/upgrade -seed=$(or $(SEED),0)
endif
	go test -c -o $(BIN)/chaos.test ./chaos
	@run=$$(.ci/marked chaos chaos); exec $(BIN)/chaos.test -test.run "$$run" -test.v -test.timeout 0 -chaos.duration=$(or $(DURATION),5m) \
		-chaos.seed=$(or $(SEED),0) -chaos.faults=$(FAULTS) -chaos.dir=$(abspath $(DIR)) $(if $(BALANCED),-chaos.balanced) \
		$(if $(PAUSES),-chaos.pauses=$(PAUSES)) -chaos.regions=$(or $(REGIONS),1) $(if $(SHARED),-chaos.shared)

chaos-exhibits: install-test ## check that the tests detect each defect in chaos/exhibits (ONLY=regexp)
	run=$$(.ci/shard $(SHARD) exhibits chaos/exhibits); \
		env -u PONTOON_TEST_BIN GOFLAGS="$$GOFLAGS $$LEAN" go run ./chaos/exhibits -only=$(if $(ONLY),'$(ONLY)',"$$run")

churn: install-test build ## add, remove, kill, copy and restore nodes under load, as operators and autoscalers do (SEED, CYCLES, KINDS=terminate,...)
	$(E2E) -timeout 2h ./chaos/soak/churn -cycles=$(or $(CYCLES),0) -kinds=$(KINDS) $(if $(SEED),-seed=$(SEED))

drill: install-test build faults ## test restores, garbage collection, a failover to a standby site and an emptied bucket under load; includes make mistakes
	skip=$(if $(filter unpaired,$(IN_OTHER_JOBS)),$$(.ci/marked unpaired chaos/soak/drill)); \
		run=$$(.ci/shard $(SHARD) tests chaos/soak/drill "$$skip"); LONG=1 $(E2E) -timeout 2h ./chaos/soak/drill -run "$$run" $(MISTAKES)

mistakes: install-test build faults ## apply a batch of pairs of operator mistakes, and follow the printed advice (SEED; PAIRS=all, alone or store-full+exchanged,...; WITH=exchanged,...; STORE=s3)
	run=$$(.ci/marked mistakes chaos/soak/drill); $(SCRATCH) $(E2E) -timeout 2h ./chaos/soak/drill -run "$$run" $(MISTAKES)

stores: install-test build ## repeat the end-to-end tests on each store of chaos/internal/stores (STORES=regexp selects rows)
	run=$$(.ci/marked stores chaos/soak/drill); $(E2E) -timeout 3h -parallel 1 ./chaos/soak/drill -run "$$run"

test-bucket: build ## test storage, garbage collection and a restore under new prefixes of your own bucket (CONFIG=a node's configuration file)
	@[ -f "$(CONFIG)" ] || { echo "set CONFIG to a configuration file with the section storage"; exit 2; }
	@BUCKET_CONFIG='$(abspath $(CONFIG))' .ci/bucket $(BIN)/test-bucket.log '$(VERSION)'

real-stores: install-test ## test storage on Swift and Ceph RGW (Debian packages) and SeaweedFS (SEAWEEDFS_DIR); a failure says what to install
	run=$$(.ci/marked real-stores blobs/s3 cmd/internal/storage); go test -count=1 -p 1 -timeout 2h ./blobs/s3 ./cmd/internal/storage -run "$$run" -real-stores
	@$(MAKE) stores STORES='swift|ceph-rgw|seaweedfs-.*'

traces: install-test build ## test tracing with the OpenTelemetry Collector's OTLP receiver
	go -C chaos/otelcol build -o $(BIN)/otelcol .
	run=$$(.ci/marked traces chaos/e2e); $(E2E) ./chaos/e2e -run "$$run" -otelcol=$(BIN)/otelcol

runbook: install-test install-soak install-api build previous ## as root: run the commands of each runbook and troubleshooting symptom on a cluster
	$(SCRATCH) $(E2E) -timeout 1h -parallel $(PARALLEL) ./chaos/docs ./chaos/soak/runbook

installs: install-test install-soak build ## as root: test make release, go install, and the Debian package on three hosts with systemd
	run=$$(.ci/shard $(SHARD) tests chaos/install); $(E2E) -timeout 2h ./chaos/install -run "$$run"

browser: install-test install-browser install-accessibility build site ## test the whole console and the site with Chromium and axe-core (SHOTS=folder, STAY=10m)
	skip=$$(.ci/marked screenshots chaos/browser); \
	$(SCRATCH) $(E2E) -timeout 2h ./chaos/browser -skip "$$skip" -browser.shots='$(abspath $(SHOTS))' -browser.stay=$(or $(STAY),0s)

e2e-kubernetes: install-test install-helm build previous ## run the Kubernetes guide on a new cluster (root, cgroup v1) or on the throw-away cluster E2E_KUBECONFIG (ONLY=regexp)
	@.ci/install kubernetes-clients $(if $(E2E_KUBECONFIG),,kubernetes)
	go build -o $(BIN)/trivydb ./chaos/internal/trivydb
	go -C chaos/kube test -c -o $(BIN)/kube-e2e.test ./e2e
	skip=$$(.ci/marked compose chaos/kube/e2e); run=$$(.ci/shard $(SHARD) tests chaos/kube/e2e "$$skip"); \
		cd chaos/kube/e2e; E2E_KUBECONFIG='$(abspath $(E2E_KUBECONFIG))' \
		./cluster kubernetes $(BIN)/kube-e2e.test -test.v -test.timeout 3h -test.run $(if $(value ONLY),'$(value ONLY)',"$$run") -test.skip "$$skip"

e2e-compose: install-test install-compose build ## as root, with cgroup v1: run the Compose file on a new Docker engine
	go build -o $(BIN)/trivydb ./chaos/internal/trivydb
	go -C chaos/kube test -c -o $(BIN)/kube-e2e.test ./e2e
	run=$$(.ci/marked compose chaos/kube/e2e); cd chaos/kube/e2e; ./cluster docker $(BIN)/kube-e2e.test -test.v -test.timeout 1h -test.run "$$run"

conformance: install-test build ## run the OCI conformance suite TIMES (20) times on S3 and a directory (CONFORMANCE=path; RESTARTING=1, RULES=1, STORES=regexp)
	@[ -x "$(CONFORMANCE)" ] || { echo "set CONFORMANCE to the path of the suite: run go build in the folder conformance of"; \
		echo "https://github.com/opencontainers/distribution-spec"; exit 2; }
	$(E2E) -timeout 3h ./chaos/conformance -conformance=$(abspath $(CONFORMANCE)) -times=$(TIMES) \
		$(if $(RESTARTING),-restarting) $(if $(RULES),-rules)

dialects: install-test ## test storage, garbage collection and backups against a simulation of each S3 service
	run=$$(.ci/shard $(SHARD) marked dialects blobs/s3 cmd/internal/*); \
	go test -count=1 -timeout 2h $$(grep -rlx //test:dialects blobs cmd | xargs dirname | sed 's,^,./,') -run "$$run" -dialects

product: ## compare the whole product with its model on new seeds for DURATION (5m), and save each failure as a test (SEED)
	run=$$(.ci/marked product cmd/internal/testsupport/producttest); $(MEMORY) $(E2E) -timeout 0 ./cmd/internal/testsupport/producttest -run "$$run" \
		-product.duration=$(or $(DURATION),5m) -product.seed=$(or $(SEED),0) -product.save=testdata

year: ## use a registry for a simulated year, and check that only the documented data grows
	run=$$(.ci/marked year cmd/internal/testsupport/producttest); $(MEMORY) GOGC=300 $(E2E) -timeout 1h -cpu 1 \
		./cmd/internal/testsupport/producttest -run "$$run" -product.year

sim: ## simulate NODES (3) nodes with faults for DURATION (1h) of simulated time (SEED)
	run=$$(.ci/marked sim cluster); go test -count=1 -v -timeout 1h ./cluster -run "$$run" \
		-sim.duration=$(or $(DURATION),1h) -sim.nodes=$(or $(NODES),3) -sim.seed=$(or $(SEED),0)

fuzz: ## run each fuzz target for FUZZTIME (30s), with 2 GiB of memory for each process (ONLY=regexp)
	@.ci/fuzz $(or $(FUZZTIME),30s) '$(value ONLY)'

## Benchmarks

bench: install-test build faults previous ## run the published benchmarks and compare with other registries (ONLY=regexp; see chaos/README.md)
	@.ci/bench '$(value ONLY)'
	$(E2E) -timeout 2h ./chaos/perf -perf.only='$(value ONLY)' -perf.rounds=$(or $(ROUNDS),3) -perf.scale=$(or $(SCALE),1) \
		-perf.json='$(abspath $(or $(JSON),$(BIN)/bench.json))'

bench-million: install-test build ## benchmark each manifest count in MILLION (10000 100000 1000000; PREPARED=folder keeps the generated metadata; ONLY=Growth for 10000000)
	for n in $(or $(MILLION),10000 100000 1000000); do $(E2E) -timeout 3h ./chaos/perf/million -run '$(value ONLY)' -million=$$n -prepared=$(abspath $(PREPARED)); done

bench-large: ## time every console page, admin listing and login for each count in PROJECTS (100 1000; PREPARED=folder, ONLY=regexp)
	CGO_ENABLED=0 go test ./cmd/internal/cli -run '^$$' -bench LargeRegistry -benchtime 1x -timeout 3h \
		-large.projects='$(or $(PROJECTS),100 1000)' -large.prepared='$(abspath $(PREPARED))' -large.only='$(value ONLY)'

bench-agent: install-test build ## as root: simulate 1,000 agents, then distribute a layer to AGENTS (64) real ones, with and without faults; the last line is the result (MIB, MBIT, ONLY=regexp)
	run=$$(.ci/marked agent-simulation cmd/internal/p2p/tracker); go test -count=1 -v ./cmd/internal/p2p/tracker -run "$$run"
	go test -c -o $(BIN)/agents.test ./chaos/perf/agents
	@$(SCRATCH) exec $(BIN)/agents.test -test.v -test.timeout 2h -test.run '$(value ONLY)' $(if $(AGENTS),-agents=$(AGENTS)) $(if $(MIB),-mib=$(MIB)) $(if $(MBIT),-mbit=$(MBIT))

bench-nodes: install-test build ## benchmark joins, idle cost and pushes with 3 to 50 nodes
	$(E2E) -timeout 1h ./chaos/perf/nodes
