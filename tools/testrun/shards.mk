# The shards of `make test-wide` and `make test-full`. The Makefile includes this file.
# Each has a target shard-NAME, and lists the Debian packages and the programs that it needs.

# The shard system keeps every CPU busy, and runs first. Then the shards that wait for timers in real
# time run one after another. Beside them run those that only compute, two at a time and with a lower priority.
REALTIME_SHARDS  := units gogit oldest race kubernetes tls systemd newest debian11 slurm
COMPUTING_SHARDS := faults links rdma model simulators stores mutations package
ALL_SHARDS       := system $(REALTIME_SHARDS) $(COMPUTING_SHARDS)
# The slice and the turn of the wide tier are fixed, so that a commit cannot make CI run cases that its author has not run.
SLICE ?= ci

# These shards test Hawser on other platforms, or with old data, which few changes affect. TURN adds a group of them to the wide tier.
TURN0 := kubernetes
TURN1 := rdma tls
TURN2 := systemd package gogit oldest
TURN  ?= none
# The last turn has no shard. Its time goes to the two longest system tests.
WITH_LONG_TESTS = $(IS_FULL)$(filter 3,$(TURN))

# The wide tier also runs each shard of TURN2 whose inputs differ from those in this commit, on which all four have passed.
TURN2_PASSED   := 71917421
package_INPUTS := go.mod tools/dist conf/hawser.service cmd/hawser/VERSION cmd/hawser/internal/gen/manual
systemd_INPUTS := $(package_INPUTS) README.md tools/systemdtest
gogit_INPUTS   := go.mod nfsd/client/billyfs cmd/hawser/internal/server/node/billyfs_test.go
oldest_INPUTS  := go.mod testdata/golden cluster/level.go '*/old*.go' 'cluster/fsm/*/replay*.go' 'tools/systest/release*_test.go'
CHANGED_SHARDS  = $(foreach s,$(TURN2),$(shell git diff --quiet $(TURN2_PASSED) -- $($s_INPUTS) 2>/dev/null || echo $s))

WIDE_SHARDS = $(filter-out newest debian11 slurm mutations $(TURN0) $(TURN1) $(TURN2),$(ALL_SHARDS)) $(sort $(TURN$(TURN)) $(CHANGED_SHARDS))
SHARDS ?= $(if $(filter wide,$(HAWSER_TIER)),$(WIDE_SHARDS),$(ALL_SHARDS))

# The full tier runs its longest shards in parts, so that an interruption loses little. A part is named
# after the beginning of its tests' names. SHARDS may name a whole shard or a part.
system_PARTS := system-A-F system-G-Q system-R system-S-Z
faults_PARTS := faults-A-G faults-H-Q faults-R faults-S-Z
links_PARTS  := links-Three links-Five
ALL_PARTS    := $(system_PARTS) $(faults_PARTS) $(links_PARTS)
IS_FULL       = $(filter full,$(HAWSER_TIER))
TO_RUN        = $(foreach s,$(SHARDS),$(or $(and $(IS_FULL),$($s_PARTS)),$s))
# chosen returns what is to run of the shards $1, and needed returns the PACKAGES or PROGRAMS of all that is to run.
chosen = $(foreach s,$1,$(filter $s $s-%,$(TO_RUN)))
needed = $(foreach s,$(SHARDS),$($(firstword $(subst -, ,$s))_$1))

RESULTS := $(BIN)/results
# The full tier does not repeat a shard that has passed on the same tree. Its results lie outside the
# checkout, so that another clone of the commit continues the run.
FULL_RESULTS ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/hawser/full
SHARD_RESULTS = $(if $(IS_FULL),$(FULL_RESULTS),$(RESULTS))

## test-wide: CI's second stage: the tests beyond the gate in a short form, with one fixed slice of each matrix; SLICE=TEXT chooses another, and TURN=0 to 3 adds platforms or long tests; needs root and micromamba
## test-full: every test with its whole matrices and long runs; omits the shards that have passed on this tree, unless RESUME=no; for both, SHARDS="NAME ..." selects shards
test-wide: export HAWSER_TIER = wide
test-wide: export HAWSER_SLICE = $(SLICE)
test-wide: REPLAY = SLICE=$(SLICE) TURN=$(TURN)
test-wide: TIMEOUT = 60m
test-wide: override RESUME = no
test-full: export HAWSER_TIER = full
test-full: TIMEOUT = 4h
test-wide test-full: export GOGC ?= 300
test-wide test-full: PACKAGES += $(call needed,PACKAGES)
test-wide test-full: packages $(BIN)/testrun
	$(if $(filter-out $(ALL_SHARDS) $(ALL_PARTS),$(SHARDS)),$(error the shards are: $(ALL_SHARDS); their parts are: $(ALL_PARTS)))
	@$(if $(filter no,$(RESUME)),rm -f $(TO_RUN:%=$(SHARD_RESULTS)/%.json))
	@$(MAKE) -s $(BIN)/testrun $(addprefix $(BIN)/,$(call needed,PROGRAMS))
	@for s in $(call chosen,system); do $(MAKE) --no-print-directory shard-$$s TIMEOUT=$(TIMEOUT) || true; done
	@$(MAKE) --no-print-directory -k -j3 lane-realtime $(addprefix computing-,$(call chosen,$(COMPUTING_SHARDS))) TIMEOUT=$(TIMEOUT) || true
	@echo 'To repeat a shard: $(strip make $@ $(REPLAY) SHARDS=NAME)'
	@$(BIN)/testrun report $(SHARD_RESULTS) $(TO_RUN)

lane-realtime:
	@for s in $(call chosen,$(REALTIME_SHARDS)); do $(MAKE) --no-print-directory shard-$$s; done
COMPUTING_TARGETS := $(addprefix computing-,$(COMPUTING_SHARDS) $(faults_PARTS) $(links_PARTS))
$(COMPUTING_TARGETS): computing-%:
	@nice -n 5 $(MAKE) --no-print-directory shard-$*

SHARD      = $(BIN)/testrun shard $(if $(IS_FULL),-resume) $(SHARD_RESULTS) $(@:shard-%=%)
SHARD_TEST = $(SHARD) $(GOTEST) -json -timeout $(TIMEOUT)
# byLetter selects the tests of the current target, if that is a part of the shard $1.
byLetter = $(patsubst shard-$1-%,-run '^Test[%]',$(filter-out shard-$1,$@))

# The wide tier does not repeat the tests of these packages that the gate has run whole.
beyondGate = $(if $(filter wide,$(HAWSER_TIER)),$$($(BIN)/testrun beyond-gate $1),$1)

system_PACKAGES    = autofs curl erofs-utils jq libnfs-utils nfs-kernel-server qemu-utils qemu-block-extra $(if $(IS_FULL),python3-venv)
system_PROGRAMS    = minio weed $(if $(WITH_LONG_TESTS),versitygw) $(if $(IS_FULL),helm kube-apiserver etcd unpacked/directory unpacked/udev python/packages.txt)
FULL_ONLY   = ^TestRecipe|^TestUpgradeOfFullCluster|^TestLoneRestartInOldCluster|^TestChart$$|^TestActiveDirectory$$|^TestQualify$$
SYSTEM_SKIP = ^TestAgainst|^TestDataOfOldestRelease$(if $(WITH_LONG_TESTS),,|^TestLockMix|^TestS3Gateway)$(if $(IS_FULL),,|$(FULL_ONLY))
shard-system $(system_PARTS:%=shard-%):
	@$(SHARD_TEST) $(call byLetter,system) -parallel 4 -skip '$(SYSTEM_SKIP)' ./tools/systest

MODULE  = $(shell $(GO) list -m)
STORES := datastore/segment cluster/fsm/volume
units_PACKAGES  = btrfs-progs chromium prometheus $(if $(IS_FULL),xfsprogs)
units_PROGRAMS  = minio weed $(if $(IS_FULL),unpacked/ceph)
# The first of these tests takes over a minute, and the second needs much memory.
UNITS_SKIP = $(if $(IS_FULL),,-skip '^Test(HealthHook|FillingDisks)$$')
shard-units:
	@$(SHARD_TEST) $(UNITS_SKIP) $(call beyondGate,$(patsubst $(MODULE)%,.%,$(filter-out $(addprefix %/,$(SIMULATORS) $(STORES) $(FAULTTEST)),$(UNITS))))
shard-simulators:
	@$(SHARD_TEST) $(addprefix ./,$(SIMULATORS))
shard-stores:
	@$(SHARD_TEST) $(call beyondGate,$(addprefix ./,$(STORES)))

# The tag gogit spares the gate the compilation of go-git, which has over a hundred packages.
GOGIT_USERS := ./cmd/hawser/internal/server/node ./nfsd/client/billyfs
shard-gogit:
	@$(SHARD_TEST) -tags mutation,gogit -run '^(TestGit|Example_git)' $(GOGIT_USERS)

shard-oldest:
	@$(SHARD_TEST) -run '^TestDataOfOldestRelease$$' ./tools/systest

# The wide tier races only the packages through which every NFS call, commit and blob passes.
RACE_CORE := cluster/fsm cluster/group cluster/peer datastore/blob datastore/segment nfsd/nfs4 nfsd/oncrpc nfsd/state vfs vfs/blobcache vfs/writer \
	$(addprefix internal/,cacheindex ioqueue lanes lockwait readlease recycle runner runqueue)
shard-race: export RACE_ONLY = $(if $(IS_WIDE),$(RACE_CORE))
shard-race:
	@$(SHARD) $(MAKE_AGAIN) test-race

SIDECARS := csi-provisioner csi-attacher csi-resizer csi-snapshotter snapshot-controller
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

# The tests of what programs see run again with the newest kernel, which Debian's unstable suite has.
# That kernel changes without notice, so only the full tier has this shard.
CLIENT_TESTS    := Mounts|RealWork|Coherence|Permissions|ACLs|NFSv3|ExportEnforcement|Seal|SnapshotDirectory|Quotas|Junctions|Waiters|ForcedMove
newest_PACKAGES := $(system_PACKAGES) $(tls_PACKAGES)
newest_PROGRAMS := kernels/sid/tlshd
shard-newest: export HAWSER_TEST_KERNEL ?= $(BIN)/kernels/sid
shard-newest:
	@$(SHARD_TEST) -parallel 4 -run '^Test($(CLIENT_TESTS))$$' ./tools/systest

# They and the tests of failovers also run with Linux 5.10 and nfs-utils 1.3.4, from Debian 11.
debian11_PACKAGES := $(newest_PACKAGES)
debian11_PROGRAMS := kernels/bullseye/linux
shard-debian11: export HAWSER_TEST_KERNEL ?= $(BIN)/kernels/bullseye
shard-debian11:
	@$(SHARD_TEST) -parallel 4 -run '^Test($(CLIENT_TESTS)|Failover|SealAfterMove)$$' ./tools/systest

slurm_PROGRAMS := unpacked/slurm
shard-slurm:
	@$(SHARD_TEST) -tags mutation,slurm -run '^TestSlurm$$' ./tools/systest

LINK_TESTS     := Test(Three|Five)NodeLinks
MODEL_TESTS    := Test.*Feature.*
MUTATION_TESTS := TestMutations
shard-faults $(faults_PARTS:%=shard-%):
	@$(SHARD_TEST) $(call byLetter,faults) -skip '^($(LINK_TESTS)|$(MODEL_TESTS)|$(MUTATION_TESTS))$$' ./$(FAULTTEST)
shard-links:
	@$(SHARD_TEST) -run '^$(LINK_TESTS)$$' ./$(FAULTTEST)
$(links_PARTS:%=shard-%): shard-links-%:
	@$(SHARD_TEST) -run '^Test$*NodeLinks$$' ./$(FAULTTEST)
shard-model:
	@$(SHARD_TEST) -run '^$(MODEL_TESTS)$$' ./$(FAULTTEST)
shard-mutations:
	@$(SHARD_TEST) -run '^$(MUTATION_TESTS)$$' ./$(FAULTTEST)

package_PACKAGES  = rpm binutils gpg gpg-agent gpgv $(if $(IS_WIDE),,umoci runc podman libnfs-utils jq)
package_PROGRAMS := nfpm
shard-package:
	@$(SHARD) $(MAKE_AGAIN) test-package

systemd_PACKAGES  = $(SYSTEMD_PACKAGES)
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

$(BIN)/kernels/%/tlshd: tools/kclient/kernels.sh
	bash $< $(BIN)/kernels $*

$(BIN)/kernels/bullseye/linux: tools/kclient/kernels.sh
	bash $< $(BIN)/kernels bullseye

# TestRecipesForPython has no network. It needs an environment with Hugging Face datasets, and the list
# of the cached packages that make a minimal Python.
$(BIN)/python/packages.txt:
	CONDA_PKGS_DIRS=$(@D)/pkgs micromamba create -q -y -p $(@D)/env --override-channels -c conda-forge python=3.11 datasets
	cp "$$(command -v micromamba)" $(@D)
	micromamba env export --explicit -p $(@D)/env | grep -E '^@|/(python|libpython|libzlib|openssl|libffi|bzip2|liblzma)-[0-9]' >$@.new
	mv $@.new $@

# Packages that the tests run without installing them.
directory_UNPACKED := samba-ad-dc samba-ad-provision sssd-ad libnss-sss libsasl2-modules-gssapi-mit
ceph_UNPACKED      := radosgw ceph-mon ceph-osd
udev_UNPACKED      := udev
slurm_UNPACKED     := slurmctld slurmd slurm-client munge openmpi-bin python3-mpi4py
$(BIN)/unpacked/%: tools/testrun/unpack.sh tools/testrun/shards.mk
	$< $@ $($*_UNPACKED)

.PHONY: test-wide test-full lane-realtime $(COMPUTING_TARGETS) $(addprefix shard-,$(ALL_SHARDS) $(ALL_PARTS))
