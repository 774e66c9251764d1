# The shards of `make test-wide` and `make test-full`. The Makefile includes this file.
# Each has a target shard-NAME, and lists the Debian packages and the programs that it needs.

# The shard system keeps every CPU busy, and runs first. Then the shards that wait for timers in real
# time run one after another. Beside them run those that only compute, two at a time and with a lower priority.
REALTIME_SHARDS  := units race kubernetes tls systemd
COMPUTING_SHARDS := faults links rdma model simulators mutations package
ALL_SHARDS       := system $(REALTIME_SHARDS) $(COMPUTING_SHARDS)
SLICE ?= $(shell git rev-parse HEAD 2>/dev/null)
SLICE_NUMBER = $(firstword $(shell cksum <<<'$(SLICE)'))

# These shards test Hawser on other platforms, which few changes affect. In the wide tier they take turns.
TURN0 := kubernetes
TURN1 := rdma tls
TURN2 := systemd package
TURN  ?= $(shell echo $$(($(SLICE_NUMBER) / 6 % 4)))
# The last turn has no shard. Its time goes to the two longest system tests.
WITH_LONG_TESTS = $(filter full,$(HAWSER_TIER))$(filter 3,$(TURN))
WIDE_SHARDS = $(filter-out $(TURN0) $(TURN1) $(TURN2),$(ALL_SHARDS)) $(TURN$(TURN))
SHARDS ?= $(if $(filter wide,$(HAWSER_TIER)),$(WIDE_SHARDS),$(ALL_SHARDS))

RESULTS := $(BIN)/results

## test-wide: CI's second stage: the tests beyond the gate in a short form, with the slice of each matrix and the platform that SLICE chooses (default: the commit); needs root and micromamba
## test-full: every test with its whole matrices and long runs; for both, SHARDS="NAME ..." selects shards
test-wide: export HAWSER_TIER = wide
test-wide: export HAWSER_SLICE = $(SLICE)
test-wide: REPLAY = SLICE=$(SLICE)
test-wide: TIMEOUT = 60m
test-full: export HAWSER_TIER = full
test-full: TIMEOUT = 4h
test-wide test-full: export GOGC ?= 300
test-wide test-full: PACKAGES += $(foreach s,$(SHARDS),$($s_PACKAGES))
test-wide test-full: packages $(BIN)/testrun
	$(if $(filter-out $(ALL_SHARDS),$(SHARDS)),$(error the shards are: $(ALL_SHARDS)))
	@rm -f $(SHARDS:%=$(RESULTS)/%.json)
	@$(MAKE) -s $(BIN)/testrun $(addprefix $(BIN)/,$(foreach s,$(SHARDS),$($s_PROGRAMS)))
	@for s in $(filter system,$(SHARDS)); do $(MAKE) --no-print-directory shard-$$s TIMEOUT=$(TIMEOUT) || true; done
	@$(MAKE) --no-print-directory -k -j3 lane-realtime $(addprefix computing-,$(filter $(SHARDS),$(COMPUTING_SHARDS))) TIMEOUT=$(TIMEOUT) || true
	@echo 'To repeat a shard: $(strip make $@ $(REPLAY) SHARDS=NAME)'
	@$(BIN)/testrun report $(RESULTS) $(SHARDS)

lane-realtime:
	@for s in $(filter $(SHARDS),$(REALTIME_SHARDS)); do $(MAKE) --no-print-directory shard-$$s; done
$(COMPUTING_SHARDS:%=computing-%): computing-%:
	@nice -n 5 $(MAKE) --no-print-directory shard-$*

SHARD      = $(BIN)/testrun shard $(RESULTS) $(@:shard-%=%)
SHARD_TEST = $(SHARD) $(GOTEST) -json -timeout $(TIMEOUT)

# The wide tier does not repeat the tests of these packages that the gate has run whole.
beyondGate = $(if $(filter wide,$(HAWSER_TIER)),$$($(BIN)/testrun beyond-gate $1),$1)

system_PACKAGES   := autofs curl erofs-utils jq libnfs-utils qemu-utils qemu-block-extra
system_PROGRAMS    = minio weed helm kube-apiserver etcd unpacked/directory $(if $(WITH_LONG_TESTS),versitygw)
SYSTEM_SKIP = ^TestAgainst$(if $(WITH_LONG_TESTS),,|^TestLockMix|^TestS3Gateway)
shard-system:
	@$(SHARD_TEST) -parallel 4 -skip '$(SYSTEM_SKIP)' ./tools/systest

MODULE      = $(shell $(GO) list -m)
SIMULATORS := tools/sim tools/smallmodel tools/powercut datastore/segment cluster/fsm/volume
units_PACKAGES := btrfs-progs chromium prometheus
units_PROGRAMS  = minio weed $(if $(filter full,$(HAWSER_TIER)),unpacked/ceph)
shard-units:
	@$(SHARD_TEST) $(call beyondGate,$(patsubst $(MODULE)%,.%,$(filter-out $(addprefix %/,$(SIMULATORS) $(FAULTTEST)),$(UNITS))))
shard-simulators:
	@$(SHARD_TEST) $(call beyondGate,$(addprefix ./,$(SIMULATORS)))

# The wide tier races only a part of the packages.
shard-race: export RACE_PART = $(if $(filter wide,$(HAWSER_TIER)),$(SLICE_NUMBER))
shard-race:
	@$(SHARD) $(MAKE_AGAIN) test-race

SIDECARS := csi-provisioner csi-resizer csi-snapshotter snapshot-controller
kubernetes_PACKAGES := containerd runc socat curl jq
kubernetes_PROGRAMS := csi-sanity $(SIDECARS) helm etcd kube-apiserver kube-scheduler kube-controller-manager kubelet kubectl
shard-kubernetes:
	@$(SHARD_TEST) -tags mutation,kubernetes -run '^Test(CSISanity|Kubelet|ServerPod)$$' ./tools/systest

tls_PACKAGES := patchelf debian-archive-keyring
tls_PROGRAMS := kernels/trixie/tlshd
shard-tls: export HAWSER_TEST_KERNEL ?= $(BIN)/kernels/trixie
shard-tls: export HAWSER_TEST_TLSHD ?= /mnt/host$(BIN)/kernels/trixie/tlshd
shard-tls:
	@$(SHARD_TEST) -tags mutation,tlshd -run '^TestKernelTLS' ./tools/systest

LINK_TESTS     := Test(Three|Five)NodeLinks
MODEL_TESTS    := Test.*Feature.*
MUTATION_TESTS := TestMutations
shard-faults:
	@$(SHARD_TEST) -skip '^($(LINK_TESTS)|$(MODEL_TESTS)|$(MUTATION_TESTS))$$' ./$(FAULTTEST)
shard-links:
	@$(SHARD_TEST) -run '^$(LINK_TESTS)$$' ./$(FAULTTEST)
shard-model:
	@$(SHARD_TEST) -run '^$(MODEL_TESTS)$$' ./$(FAULTTEST)
shard-mutations:
	@$(SHARD_TEST) -run '^$(MUTATION_TESTS)$$' ./$(FAULTTEST)

package_PACKAGES := rpm binutils gpg gpg-agent gpgv
package_PROGRAMS := nfpm
shard-package:
	@$(SHARD) $(MAKE_AGAIN) test-package

systemd_PACKAGES := $(SYSTEMD_PACKAGES)
systemd_PROGRAMS := nfpm
shard-systemd:
	@$(SHARD) $(MAKE_AGAIN) test-systemd

rdma_PACKAGES := $(RDMA_TEST_PACKAGES)
rdma_PROGRAMS := rdma/kernel/vmlinuz
shard-rdma:
	@$(SHARD) $(MAKE_AGAIN) test-rdma

# Under this name, `make -n` prints the command and does not run it.
MAKE_AGAIN := $(MAKE) --no-print-directory

$(BIN)/testrun: $(wildcard tools/testrun/*.go)
	$(GO) build -o $@ ./tools/testrun

$(BIN)/kernels/trixie/tlshd: tools/kclient/kernels.sh
	bash $< $(BIN)/kernels trixie

# Packages that the tests run without installing them.
directory_UNPACKED := samba-ad-dc samba-ad-provision sssd-ad libnss-sss libsasl2-modules-gssapi-mit
ceph_UNPACKED      := radosgw ceph-mon ceph-osd
$(BIN)/unpacked/%: tools/testrun/unpack.sh tools/testrun/shards.mk
	$< $@ $($*_UNPACKED)

.PHONY: test-wide test-full lane-realtime $(COMPUTING_SHARDS:%=computing-%) $(addprefix shard-,$(ALL_SHARDS))
