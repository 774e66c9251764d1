// Package systest tests Hawser as its users see it. It runs hawser processes on the hosts of a
// lab, and stock Linux kernels that mount them and run real workloads while nodes fail.
//
// The tests need root, Linux and the packages that kclient needs. Without them they are skipped
// with a prominent message, or fail if CI=true.
package systest
