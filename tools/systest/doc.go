// Package systest tests Hawser as its users see it. It runs hawser processes on the hosts of a
// lab, and stock Linux kernels that mount them and run real workloads while nodes fail.
//
// The tests need root, Linux and the packages that kclient needs. Without them they are skipped
// with a prominent message, or fail if CI=true.
//
// # The S3 gateway
//
// These limits of versitygw 1.8.0 follow from its source code. A quota counts a multipart upload twice until
// its parts are joined, and an exceeded quota can be reported as ExistingObjectIsDirectory. A file that was
// written over NFS has no ETag. NFS writers ignore the gateway's locks, and do not update an object's stored
// checksum. A gateway that crashes leaves files in the bucket's .sgwtmp.
//
// # Figures that the manual omits
//
// The method and the machine are those of docs/performance.md.
//
// With nfs.activity on, workloads keep at least 0.83 of their rate. raft.log: boltdb commits at 0.40 of the
// default's rate with 16 callers. With write delegations, a user's tar on Linux 7.2 takes three calls instead
// of four for each file of 4 KiB, or two with delegated times. These counts omit the later return of the
// delegations.
//
// For RDMA ("make compare-rdma"), QEMU counts the instructions of client, server and software adapter together,
// with NFSv4.2, one call at a time and files in memory. In one run, Hawser needed 1.10 times as many
// instructions as the kernel's server for a synchronous write of 1 MiB, 1.00 times for a read of 1 MiB, 1.29
// times for a read of 4 KiB, and 1.04 times for GETATTR.
//
// With actimeo=600, so that no cached attributes expire, importing six packages of Python's standard library in
// a conda environment took 526 calls before the seal, and 20 after it.
//
// TestClientCost compares the nodes before and after clients mount one floating address and open a file each.
// An idle client costs its node 15 KiB of live and 26 KiB of resident memory, one file descriptor, and 7 bytes
// sent each second, without lease renewals. It costs another front-end 1 and 9 KiB, no descriptor and no
// traffic. The renewal of a lease commits nothing. A mount and its unmount together take four commits of the
// cluster group. In the simulated fault test, 1,000 clients reconnect at one failover and keep their opens and
// locks.
//
// A calculation for ten billion files in 20 equal pools gives each front-end 500 million files, and so 500 GB
// of metadata at the 1 kB for each file that docs/hardware.md plans. With 5% of the files in active use,
// cache.metadata needs 12 GB. At an assumed 200 MB/s, rebuilding a front-end takes up to 21 minutes.
//
// On six nodes with cold caches, a small file costs Hawser 1.05 disk reads, and 1.04 times its size.
//
// # An aged cluster
//
// Each of the twelve rounds of TestAgainstFreshCluster overwrites 2% of a 64 MiB image in 4 KiB blocks, appends
// to 60 logs, passes 500 files and a checkpoint through a spool directory, and opens and locks one file 500
// times. These are the rates of the aged cluster divided by those of a fresh one, with the range of three runs:
//
//   - Read the image: 0.88 (0.88 to 1.03)
//   - Read a log: 1.05 (0.92 to 1.17)
//   - Open, lock, unlock and close: 1.20 (1.02 to 1.44)
//   - Spool a file and list the spool: 1.07 (0.99 to 1.30)
//   - create: 1.43 (0.86 to 1.69)
//   - stat: 0.98 (0.94 to 1.41)
//   - seq-write: 1.02 (0.91 to 1.06)
//   - rand-write: 0.89 (0.63 to 0.99)
//   - small-write: 1.09 (1.06 to 1.10)
//
// Some costs do grow. In a sparse file, SEEK_HOLE reads every extent up to the hole, and "hawser snapshot diff"
// walks the tree that it compares. Listing a directory in a snapshot also steps over the entries that were
// added later.
//
// # The tests behind the figures
//
// These tests, of this package and others, produce the figures in docs/performance.md and below:
//
//   - Compared with CephFS: TestAgainstPeers, TestAgainstCephFSChanges, TestAgainstCephFSCold,
//     TestAgainstCephFSCrowd
//   - Scaling with the nodes: TestAgainstLinkRate
//   - Features: TestAgainstNoSnapshots, TestAgainstNoMonitoring, TestAgainstNoAccessLog, TestAgainstRclone,
//     BenchmarkPropose, TestAgainstRsync, TestAgainstTreeCommands
//   - Security: TestAgainstOpenCluster, BenchmarkBulk, TestAgainstPlainBackup
//   - RDMA: make compare-rdma
//   - Client set-up: TestRecipeForReadAhead, TestRecipesForPython
//   - An aged cluster: TestAgainstFreshCluster; HAWSER_AGE_ROUNDS sets the number of rounds
//   - Failover: TestStalls, which make latency FAULTS=5 runs, and TestSoak
//   - Many files: TestAgainstManyFiles
//   - Idle nodes, and CPU per commit: TestAgainstOneVolume, TestAgainstClusterSize, TestAgainstPoolCount
//   - Clients of one node: TestClientCost in the full tier with HAWSER_CLIENTS=5000, and TestCrowd
//   - How evenly disks fill: TestDisksFillEvenly, TestClusterFillsEvenly
package systest
