# Hawser's targets. `make help` lists them.

GO      ?= go
BIN     := $(CURDIR)/bin

SHELL       := bash
.SHELLFLAGS := -o pipefail -c

# Everything is built like the packages, without cgo and debug information, so that all targets share
# one build cache. With -trimpath, all checkouts do. Programs that a test builds inherit these settings.
BUILDFLAGS := -trimpath -gcflags=all=-dwarf=false
export GOFLAGS := $(filter-out $(BUILDFLAGS),$(shell $(GO) env GOFLAGS)) $(BUILDFLAGS)
export CGO_ENABLED := 0
# Only the race detector and RDMA need cgo.
WITH_CGO := env CGO_ENABLED=1

# The Debian packages that the tests need: user-mode kernels, tools for network
# namespaces, the mount helpers, a Kerberos KDC, the workloads' programs, and
# a C compiler for the race detector.
PACKAGES := user-mode-linux kmod iproute2 nftables iptables nfs-common nfs4-acl-tools acl quota krb5-kdc krb5-admin-server krb5-user e2fsprogs mount sqlite3 rsync attr python3 xz-utils git gcc libc6-dev ca-certificates

.DEFAULT_GOAL := help

## help: list the targets
help:
	@sed -n 's/^## //p' $(MAKEFILE_LIST)

## build: build bin/hawser
build:
	$(GO) build -o $(BIN)/hawser ./cmd/hawser

## package: write static binaries for ARCHES (default amd64 arm64) as .deb, .rpm, .tar.gz and, unless OCI=no, an OCI image to bin/dist; SIGNING_KEY=FILE signs them
ARCHES ?= amd64 arm64
OCI    ?= yes
package: PACKAGES = umoci
package: $(BIN)/nfpm $(if $(filter yes0,$(OCI)$(shell id -u)),packages)
	OCI=$(OCI) GO=$(GO) NFPM=$(BIN)/nfpm tools/dist/build.sh $(BIN)/dist $(ARCHES)

## package-rdma: write hawser-rdma, which also serves NFS over RDMA, for this machine's architecture to bin/dist/rdma
RDMA_PACKAGES := gcc libc6-dev libibverbs-dev
package-rdma: PACKAGES = $(RDMA_PACKAGES)
package-rdma: packages $(BIN)/nfpm
	RDMA=1 GO=$(GO) NFPM=$(BIN)/nfpm tools/dist/build.sh $(BIN)/dist/rdma $$($(GO) env GOHOSTARCH)

## run: start a three-node cluster on this machine, print the mount line, stop on Ctrl-C (data stays in ./bin/dev)
run: build
	@exec $(BIN)/hawser dev --dir $(BIN)/dev

# The gate leaves these packages to the shard of the same name.
SIMULATORS := tools/sim tools/smallmodel tools/powercut
# Packages that test-race leaves out: they are single-threaded, or
# they drive servers that their own packages test with it.
FAULTTEST  := cmd/hawser/internal/server/faulttest
SEQUENTIAL := $(SIMULATORS) $(FAULTTEST) cluster/fsm/volume datastore/pack tools/lin \
	cmd/hawser/internal/csidriver tools/conformance conf cluster/fsm/codec cluster/fsm/registry datastore/checksum datastore/erasure nfsd/xdr
UNITS       = $(shell $(GO) list ./... | grep -v '/tools/systest$$')
CONCURRENT  = $(filter-out $(addprefix %/,$(SEQUENTIAL)),$(UNITS))
# Tests of concurrent packages that are too slow under the race detector,
# which also turns on Pebble's invariant checks, or that count allocations.
NORACE_IN  := ./cluster/fsm ./datastore/blob ./nfsd ./vfs
NORACE     := ^Test((|Apply)Allocations|CrashLeavesPrefix|FullStore|LargeBatch|Once|OpenCrash|Oracles|RestoreCrash|Stripes|Suite(|Coded|SmallBounds|UnknownOutcomes)|TxModel|Waste)$$
# `make lint` runs vet. The tag lets tests switch safety checks off (internal/mutation).
TESTFLAGS  := -vet=off -tags mutation
GOTEST     := $(GO) test $(TESTFLAGS) -count=1
RACETEST   := $(WITH_CGO) $(GO) test $(TESTFLAGS) -count=1 -race
# The compiler and the linker are short-lived, so they collect garbage only when they grow large.
FEW_GCS    := -toolexec='env GOGC=off GOMEMLIMIT=768MiB'
# The gate uses Go's test cache. tools/testrun/inputs.sh tells it about the inputs that it cannot see.
GATETEST    = $(GO) test $(FEW_GCS) $(TESTFLAGS) $(GATEFLAGS)

## test: the gate: install what the tests need, then run the unit, fault and short kernel-client tests whose inputs have changed; GATEFLAGS=-count=1 runs all
test test-race: export GOGC ?= 300
test: packages
	@$(GO) list $(FEW_GCS) -tags mutation -export ./... >/dev/null
	@GO=$(GO) tools/testrun/inputs.sh $(MAKE) --no-print-directory -j2 gate-main gate-side

# The gate runs in two lanes, so that one computes while the other waits. They start after the
# build, because both would compile the same packages. The main lane starts its slowest packages
# first. It runs two more packages than there are CPUs, because many tests wait for timers.
SLOWEST := cmd/hawser/internal/server/node cluster/member cluster/group datastore/segment cmd/hawser/internal/cli vfs nfsd/nfs4
slowestFirst = $(foreach p,$(SLOWEST),$(filter %/$p,$1)) $(filter-out $(addprefix %/,$(SLOWEST)),$1)
OVERLAPPED   = -timeout 30m -p $$(($$(nproc) + 2))
gate-main:
	@$(GATETEST) $(OVERLAPPED) $(call slowestFirst,$(CONCURRENT))
	@$(GATETEST) -timeout 30m -parallel 2 ./tools/systest

# The side lane ends with the tests that only compute. They overlap the kernel clients and yield to them.
REALTIME := tools/conformance
gate-side:
	@$(GATETEST) -timeout 30m $(addprefix ./,$(REALTIME))
	@nice -n 5 $(GATETEST) -timeout 30m $(addprefix ./,$(filter-out $(REALTIME) $(SIMULATORS),$(SEQUENTIAL)))

## test-race: the gate's tests of concurrent code and those that call testtier.Slow, under the race detector
# The race detector clears the shadow of a large buffer faster than it maps a new one.
test-race: export GORACE ?= atexit_sleep_ms=0 clear_shadow_mmap_threshold=8388608
test-race: export HAWSER_TIER = gate
test-race:
	@$(RACETEST) $(OVERLAPPED) $(call raced,$(call slowestFirst,$(filter-out $(shell $(GO) list $(NORACE_IN)),$(CONCURRENT))))
	@$(RACETEST) -timeout 30m -skip '$(NORACE)' $(call raced,$(NORACE_IN))

# raced returns those of the packages $1 that RACE_ONLY lists, or all of them without that list.
raced = $(if $(RACE_ONLY),$(filter $(addprefix $(MODULE)/,$(RACE_ONLY)) $(addprefix ./,$(RACE_ONLY)),$1),$1)

## test-kubernetes: run csi-sanity, and the Helm chart, the CSI driver and its sidecars under real kubelets; needs root and micromamba
## test-tls: mount with RPC-with-TLS, with the kernel and the tlshd of Debian 13; needs root
test-kubernetes test-tls:
	@$(MAKE) --no-print-directory test-full SHARDS=$(@:test-%=%)

## test-rdma: mount over software RoCE in an emulated machine; needs Debian on amd64, and root only to install packages
## compare-rdma: compare with the kernel's RDMA server in that machine
test-rdma: GUEST_FLAGS = -test.skip Against
compare-rdma: GUEST_FLAGS = -test.run Against
RDMA_TEST_PACKAGES := $(RDMA_PACKAGES) ibverbs-providers iproute2 qemu-system-x86 busybox-static kmod xz-utils debian-archive-keyring
test-rdma compare-rdma: PACKAGES = $(RDMA_TEST_PACKAGES)
test-rdma compare-rdma: $(BIN)/rdma/kernel/vmlinuz packages
	$(WITH_CGO) $(GO) build -tags rdmacore -ldflags -w -o $(BIN)/rdma/hawser ./cmd/hawser
	$(WITH_CGO) $(GO) test -c -tags rdmacore -o $(BIN)/rdma/tests ./tools/rdmatest
	tools/rdmatest/guest.sh $(BIN)/rdma/{kernel,hawser,tests} $(GUEST_FLAGS)

$(BIN)/rdma/kernel/vmlinuz: tools/rdmatest/kernel.sh | packages
	$< $(@D)

# The wide tier has no time for the image and the playbook.
IS_WIDE = $(filter wide,$(HAWSER_TIER))

## test-package: build this machine's packages twice, check their signatures, install, upgrade and remove them in a private root, and run the image; needs root
test-package: PACKAGES = $(package_PACKAGES)
test-package: packages $(BIN)/nfpm
	OCI=$(if $(IS_WIDE),no,yes) GO=$(GO) NFPM=$(BIN)/nfpm tools/dist/test.sh

## test-systemd: install the package as the README says in containers that run systemd, take it through faults and an upgrade, and run its Ansible playbook; needs root
SYSTEMD_PACKAGES = systemd-container $(if $(IS_WIDE),,ansible-core curl jq rpm)
test-systemd: PACKAGES += $(SYSTEMD_PACKAGES)
test-systemd: packages $(BIN)/nfpm
	GO=$(GO) NFPM=$(BIN)/nfpm tools/systemdtest/packages.sh $(BIN)/systemd
	HAWSER_TEST_PACKAGES=$(BIN)/systemd $(GOTEST) -tags mutation,systemd -timeout 60m -v $(if $(IS_WIDE),-skip '/^playbook') ./tools/systemdtest

include tools/testrun/shards.mk

## test-short: the tests that need no root and no kernel client
test-short:
	$(GO) test $(TESTFLAGS) -short ./...

## lint: formatting, vet, staticcheck, the layer rules, the manual's links, a target for each test, the compiled size, and compatibility with the releases
# The whole tree is checked with the tag of the tests, so that lint and the gate compile it only once.
ALL_CODE      := -tags mutation ./...
UNTAGGED_CODE := ./internal/mutation
OPTIONAL_CODE := -tags mutation,gogit,kubernetes,slurm,tlshd,systemd ./tools/systemdtest ./tools/systest $(GOGIT_USERS)
CGO_CODE      := -tags rdmacore ./internal/userdb ./internal/verbs ./tools/rdmatest
lint: PACKAGES += $(RDMA_PACKAGES)
lint: compat $(BIN)/staticcheck $(BIN)/gofumpt
	@test -z "$$($(BIN)/gofumpt -l . | tee -a /dev/stderr)" || { echo 'run make fmt'; exit 1; }
	$(GO) vet $(ALL_CODE)
	$(BIN)/staticcheck $(ALL_CODE)
	$(GO) vet $(UNTAGGED_CODE)
	$(BIN)/staticcheck $(UNTAGGED_CODE)
	$(GO) vet $(OPTIONAL_CODE)
	$(BIN)/staticcheck $(OPTIONAL_CODE)
	$(WITH_CGO) $(GO) vet $(CGO_CODE)
	$(WITH_CGO) $(BIN)/staticcheck $(CGO_CODE)
	$(GO) -C tools/lint vet ./...
	$(GO) -C tools/lint test -count=1 ./...
	$(GO) mod verify >/dev/null
	$(GO) mod tidy -diff

# compat fails if a documented name of the last release is gone, if billyfs or the options of its client
# have changed incompatibly, or if the binary contains a switch for a safety check.
compat: packages build $(BIN)/apidiff
	$(GO) run ./cmd/hawser/internal/gen/surface | LC_ALL=C comm -13 - testdata/api/names.txt | sed 's/^/removed: /' | { ! grep .; }
	$(BIN)/apidiff -incompatible testdata/api/billyfs.apidiff ./nfsd/client/billyfs | { ! grep .; }
	$(BIN)/apidiff -incompatible testdata/api/client.apidiff ./nfsd/client | { ! grep -E '^- (Options|CallbackAddr)\b'; }
	$(GO) tool nm $(BIN)/hawser | { ! grep -E 'internal/mutation\.|loweredLimits|replacedHash'; }

## size: print the lines of product code and the number of exported names, now and at the last release
LAST_RELEASE := 037e7c4a
size:
	@$(GO) run ./tools/size $(LAST_RELEASE)

## vulncheck: look for known vulnerabilities in the code that hawser uses; needs the Go vulnerability database, so CI does not run it
vulncheck: $(BIN)/govulncheck
	$(BIN)/govulncheck ./cmd/hawser

## fmt: format the code
fmt: $(BIN)/gofumpt
	$(BIN)/gofumpt -w .

## generate: regenerate the generated files
generate:
	$(GO) generate ./...
	sed -Ei "s/^(version|appVersion): .*/\1: $$(<cmd/hawser/VERSION)/" conf/kubernetes/chart/Chart.yaml

## examples: rewrite the output that the manual shows for commands, from a run on a test cluster; needs root
examples: PACKAGES += autofs
examples: packages
	HAWSER_TIER=wide $(GOTEST) -run '^TestTrainingTools$$' ./tools/systest -update

## screenshot: take docs/web.png with Chromium, from a cluster on this machine under a light load; needs root, 4 minutes and an idle machine
screenshot: PACKAGES = chromium e2fsprogs
screenshot: packages build
	tools/screenshot.sh $(BIN)/hawser docs/web.png

## soak: all tests with random seeds; each simulation, fault and linearizability test for SOAK (default 10m), and a cluster under random faults and the mix of locks each for SOAK_CLUSTER (default 1h)
SOAK ?= 10m
SOAK_CLUSTER ?= 1h
soak: export HAWSER_TIER = soak
soak: PACKAGES += btrfs-progs xfsprogs
soak: packages $(BIN)/minio $(BIN)/weed $(BIN)/unpacked/ceph
	$(RACETEST) -timeout 24h $(CONCURRENT)
	HAWSER_SIM=$(SOAK) HAWSER_MODEL=1 $(GOTEST) -timeout 24h $(addprefix ./,$(SEQUENTIAL))
	HAWSER_SIM=$(SOAK) $(RACETEST) -timeout 24h -run Random ./$(FAULTTEST)
	HAWSER_LIN=$(SOAK) $(GOTEST) -timeout 24h -v ./tools/lin
	HAWSER_SEEDS=2000 $(GOTEST) -timeout 24h -run Crash ./datastore/segment
	HAWSER_CUTS=1 $(GOTEST) -count=100 -timeout 24h -run Cuts ./tools/powercut
	$(GOTEST) -count=3 -timeout 24h -v -run 'Death|PowerCut|Failover' ./tools/systest
	$(GOTEST) -timeout 24h -v -run RealWork ./tools/systest
	HAWSER_SOAK=$(SOAK_CLUSTER) $(GOTEST) -timeout 24h -v -run '^TestSoak$$' ./tools/systest
	HAWSER_SOAK=$(SOAK_CLUSTER) $(GOTEST) -timeout 24h -v -run '^TestLockMix$$' ./tools/systest

## latency: enforce the stall limits that tests only log, and time each kind of failover FAULTS times (default 100); needs an idle machine
FAULTS ?= 100
LATENCY_FILES = $(shell grep -rlE --include='*_test.go' 'testtier\.Limit|HAWSER_FAULTS' .)
LATENCY_TESTS = $(shell grep -hoP '^func \KTest\w+' $(LATENCY_FILES) | paste -sd '|')
latency: export HAWSER_TIER = full
latency: export HAWSER_LATENCY = 1
latency: packages $(BIN)/minio
	HAWSER_FAULTS=$(FAULTS) HAWSER_SESSIONS=100 $(GOTEST) -timeout 24h -p 1 -parallel 1 -v \
		-run '^($(LATENCY_TESTS))$$' $(sort $(dir $(LATENCY_FILES)))

## stress: run the tests RUN of the package PKG COUNT times (default 20), beside LOAD busy threads (default two for each CPU); HAWSER_TIER defaults to wide
COUNT ?= 20
LOAD  ?= $$(($$(nproc) * 2))
stress: export HAWSER_TIER ?= wide
stress: packages $(BIN)/testrun
	$(if $(and $(PKG),$(value RUN)),,$(error name a package and its tests, as in: make stress PKG=cluster/group RUN=TestLease))
	@$(BIN)/testrun stress $(RESULTS) $(LOAD) $(GOTEST) -json -timeout 24h -failfast -count=$(COUNT) -run '$(value RUN)' ./$(PKG)

## slowest: run the gate without the test cache, and list its slowest tests with their CPU and waiting time
slowest: $(BIN)/testrun
	@$(BIN)/testrun slowest $(RESULTS) $(MAKE_AGAIN) test GATEFLAGS='-count=1 -json'

## mutants: list the small changes to the safety code that no test notices; SINCE=COMMIT takes the lines that have changed, PKG=DIRS and FILES=PATTERN choose code, BUDGET=30s bounds a mutant's tests, and AGAIN=TESTS retries the last survivors
mutants:
	$(GO) run ./tools/mutate $(if $(BUDGET),-budget '$(BUDGET)') -since '$(SINCE)' -files '$(value FILES)' -again '$(value AGAIN)' $(RESULTS)/mutants $(PKG)

## bench: run the benchmarks
bench:
	$(GO) test -run '^$$' -bench . -benchmem ./...

## compare: install nfs-ganesha, Ceph, MinIO and rclone, benchmark Hawser in turns with them, and draw bin/results/cephfs.svg; needs an idle machine, 16 GB of memory and 40 GB of disk
compare: PACKAGES += nfs-ganesha nfs-ganesha-vfs nfs-ganesha-ceph ceph-mon ceph-osd ceph-mds ceph-common e2fsprogs
compare: packages $(BIN)/minio $(BIN)/rclone
	mkdir -p $(RESULTS) && rm -f $(RESULTS)/cephfs.{tsv,svg}
	HAWSER_COMPARE=1 HAWSER_COMPARE_RATIOS=$(RESULTS)/cephfs.tsv $(GO) test -count=1 -timeout 2h -run TestAgainst -v ./tools/systest
	$(GO) run ./tools/chart $(RESULTS)/cephfs.tsv $(RESULTS)/cephfs.svg

## fuzz: fuzz each decoder for FUZZTIME (default 10s)
FUZZTIME ?= 10s
fuzz:
	@for p in $$($(GO) list ./...); do \
		for f in $$($(GO) test -list '^Fuzz' $$p | grep '^Fuzz'); do \
			echo "$$p $$f"; $(GO) test -run '^$$' -fuzz "^$$f$$" -fuzztime $(FUZZTIME) $$p || exit 1; \
		done; \
	done

## clean: remove what was built, and the cluster of `make run` with its data
clean:
	rm -rf $(BIN)

# Debian starts Prometheus as a service when it is installed; the tests run their own.
packages:
	@if [ "$$(id -u)" = 0 ] && command -v apt-get >/dev/null; then \
		missing=; for p in $(PACKAGES); do dpkg -s $$p >/dev/null 2>&1 || missing="$$missing $$p"; done; \
		if [ -n "$$missing" ]; then \
			echo "installing$$missing"; apt-get -qq update && DEBIAN_FRONTEND=noninteractive apt-get -qq install -y --no-install-recommends $$missing >/dev/null || exit; \
			if [[ "$$missing " = *" prometheus "* && -d /run/systemd/system ]]; then systemctl -q disable --now prometheus; fi; \
		fi; \
	else \
		echo 'NOT ROOT, OR NOT DEBIAN: the kernel-client tests need root and: $(PACKAGES)'; \
	fi

# Programs that the tests take from conda-forge, as PROGRAM:PACKAGE.
CONDA := minio:minio-server rclone:rclone weed:seaweedfs helm:kubernetes-helm etcd:etcd kubelet:kubernetes-node kubectl:kubernetes-client \
	kube-apiserver:kubernetes-server kube-scheduler:kubernetes-server kube-controller-manager:kubernetes-server
export PATH := $(BIN):$(PATH)

$(foreach c,$(CONDA),$(BIN)/$(firstword $(subst :, ,$c))): $(BIN)/%:
	@command -v micromamba >/dev/null || { echo 'installing $* needs micromamba: install that, or put $* into $(BIN)'; exit 1; }
	micromamba create -q -y -p $(BIN)/conda/$* --override-channels -c conda-forge '$(patsubst $*:%,%,$(filter $*:%,$(CONDA)))'
	ln -sf conda/$*/bin/$* $@

$(BIN)/staticcheck: tools/lint/go.mod
	cd tools/lint && $(GO) build -o $@ honnef.co/go/tools/cmd/staticcheck

$(BIN)/apidiff: tools/lint/go.mod
	cd tools/lint && $(GO) build -o $@ golang.org/x/exp/cmd/apidiff

$(BIN)/govulncheck: tools/lint/go.mod
	cd tools/lint && $(GO) build -o $@ golang.org/x/vuln/cmd/govulncheck

$(BIN)/csi-sanity: tools/sanity/go.mod
	cd tools/sanity && $(GO) build -o $@ github.com/kubernetes-csi/csi-test/v5/cmd/csi-sanity

$(addprefix $(BIN)/,$(SIDECARS)) &: tools/sidecars/go.mod
	cd tools/sidecars && $(GO) build -ldflags '-s -w' -o $(BIN)/ tool

$(BIN)/versitygw: tools/versitygw/go.mod
	cd tools/versitygw && $(GO) build -ldflags '-s -w' -o $@ github.com/versity/versitygw/cmd/versitygw

$(BIN)/nfpm: tools/dist/go.mod
	cd tools/dist && $(GO) build -o $@ github.com/goreleaser/nfpm/v2/cmd/nfpm

$(BIN)/gofumpt: tools/lint/go.mod
	cd tools/lint && $(GO) build -o $@ mvdan.cc/gofumpt

.PHONY: package-rdma test-rdma compare-rdma screenshot
.PHONY: package test-package test-systemd test-kubernetes test-race gate-main gate-side
.PHONY: help build run test vulncheck test-tls test-short latency lint compat size fmt generate examples soak stress slowest mutants bench compare fuzz clean packages
