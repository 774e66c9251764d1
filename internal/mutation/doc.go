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
package mutation
