// Command testrun runs the shards of `make test-wide` and `make test-full`, and sums them up.
//
//	testrun shard [-resume] DIR NAME COMMAND...
//	testrun report DIR NAME...
//	testrun beyond-gate PACKAGE_DIR...
//	testrun slowest DIR COMMAND...
//	testrun stress DIR THREADS COMMAND...
//
// The first form runs a command, usually `go test -json`. It prints a line for each slow test and
// the output of those that fail, and keeps all output in DIR/NAME.log. A skipped test is a
// failure. If all failed tests have called testtier.MayRepeat, they run once more. With -resume,
// it runs nothing if the shard has passed on the same tree, with the same command and settings.
//
// The second form prints the result of each shard, the slowest tests and those that were repeated.
// It fails unless every shard has passed.
//
// The third form prints the arguments with which `go test` omits the tests that the gate has run whole.
//
// The fourth form runs a command whose tests may be skipped, and prints the slowest ones.
//
// The fifth form runs a command beside threads that keep the CPUs busy. No test runs once more.
package main

import (
	"errors"
	"fmt"
	"os"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	switch {
	case len(args) >= 5 && args[0] == "shard" && args[1] == "-resume":
		return resumeShard(os.Stdout, args[2], args[3], args[4:])
	case len(args) >= 4 && args[0] == "shard":
		return runShard(os.Stdout, args[1], args[2], args[3:])
	case len(args) >= 3 && args[0] == "report":
		return report(os.Stdout, args[1], args[2:])
	case len(args) >= 2 && args[0] == "beyond-gate":
		return printBeyondGate(os.Stdout, args[1:])
	case len(args) >= 3 && args[0] == "slowest":
		return runSlowest(os.Stdout, args[1], args[2:])
	case len(args) >= 4 && args[0] == "stress":
		return runStress(os.Stdout, args[1], args[2], args[3:])
	}
	return errors.New("wrong arguments: see `go doc ./tools/testrun`")
}
