// Package mutation switches safety rules off, so that tests can show that they would notice
// such a bug.
//
// The product asks a [Rule] at the place that enforces it, with Holds or Broken. A test of one
// component calls [Break]. Tests of whole nodes run with one of the [Bugs] named in the
// environment variable [Env].
//
// Rules can be broken only under the build tag "mutation". The same is true of the means to lower
// a state machine's limits, to replace its hash and to count its reads. Without the tag, Holds and
// Broken are constants and the compiler removes the faulty code; `make compat` checks that the
// binary has no symbol of this package.
//
// # Planting a bug
//
// This command runs a scenario with one bug:
//
//	HAWSER_MUTATION=takeover HAWSER_TIER=full go test -tags mutation -run NodeDown/kill/follower ./cmd/hawser/internal/server/faulttest
//
// To add a bug, declare its rule in rules.go, use it in the product, add a row to bugs.go, and name its
// scenarios in mutations_test.go of package faulttest. If the bug survives, strengthen the workloads or the
// checks for all scenarios.
package mutation
