// Package probe is what the command mutate inserts into the code under test. One test program then
// contains all mutants, and its environment chooses the active one. The product never imports it.
package probe

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"syscall"
)

const (
	// ActiveEnv names the variable with the number of the active mutant. Numbers begin at 1.
	ActiveEnv = "MUTATE_ACTIVE"
	// TraceEnv names the variable with the path of a file. That file gets the number of each
	// mutant that would have made a difference in this run.
	TraceEnv = "MUTATE_TRACE"
	// MaxMutants bounds the numbers.
	MaxMutants = 1 << 16
	// maxMemory, in bytes, ends a mutant that allocates in an endless loop.
	maxMemory = 4 << 30
)

var (
	active int
	trace  *os.File
	traced [MaxMutants]atomic.Bool
)

func init() {
	var err error
	if number := os.Getenv(ActiveEnv); number != "" {
		active, err = strconv.Atoi(number)
		must(err)
		must(syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: maxMemory, Max: maxMemory}))
	}
	if path := os.Getenv(TraceEnv); path != "" {
		trace, err = os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
		must(err)
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// differs is called where a mutant differs from the original. It reports whether the mutant is active.
func differs(mutant int) bool {
	if trace != nil && !traced[mutant].Load() && !traced[mutant].Swap(true) {
		_, err := fmt.Fprintln(trace, mutant)
		must(err)
	}
	return mutant == active
}

// Value returns the original, or the other value if the mutant is active.
func Value[T comparable](mutant int, original, other T) T {
	if original != other && differs(mutant) {
		return other
	}
	return original
}

// Runs reports whether to run a statement that the mutant omits.
func Runs(mutant int) bool { return !differs(mutant) }

// Less is a < b, and a <= b in the mutant.
func Less[T cmp.Ordered](mutant int, a, b T) bool { return Value(mutant, a < b, a <= b) }

// AtMost is a <= b, and a < b in the mutant.
func AtMost[T cmp.Ordered](mutant int, a, b T) bool { return Value(mutant, a <= b, a < b) }

// Greater is a > b, and a >= b in the mutant.
func Greater[T cmp.Ordered](mutant int, a, b T) bool { return Less(mutant, b, a) }

// AtLeast is a >= b, and a > b in the mutant.
func AtLeast[T cmp.Ordered](mutant int, a, b T) bool { return AtMost(mutant, b, a) }

// Min is min(a, b), and max(a, b) in the mutant.
func Min[T cmp.Ordered](mutant int, a, b T) T { return Value(mutant, min(a, b), max(a, b)) }

// Max is max(a, b), and min(a, b) in the mutant.
func Max[T cmp.Ordered](mutant int, a, b T) T { return Value(mutant, max(a, b), min(a, b)) }
