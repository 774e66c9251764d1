// Package lin checks that what clients observed in a strict directory is linearizable: the
// operations must be explicable as a sequence in which each takes effect between its call and
// its return. A Recorder records the history, and porcupine checks it.
//
// An operation with an unknown outcome may take effect at any time after its call, or never. It
// is recorded with an infinite return time.
package lin
