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
// # The tests behind the figures
//
// docs/dev/measuring.md names the tests that measure Hawser, and has the methods of the published figures.
package systest
