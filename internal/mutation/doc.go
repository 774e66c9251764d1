// Package mutation supports mutation tests, which switch a safety check off to show
// that the other tests would notice its absence. The switches (rulesOff, in the
// rules.go of a package) exist only under the build tag "mutation", as do the means to
// lower a state machine's limits and to replace its hash. Without it the compiler removes them;
// `make lint` checks that the binary has none.
package mutation
