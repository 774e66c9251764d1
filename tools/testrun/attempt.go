package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

const (
	module = "github.com/hawserfs/hawser"
	// slowSeconds is the duration from which a test that passes gets a line, which shows progress.
	slowSeconds = 10
	// shownLines limits the output that is printed for a failure. The log has all of it.
	shownLines = 300
	// keptLines limits the output that is searched for messages. Long dumps can follow the cause of a failure.
	keptLines = 5000
	// reportedMessages limits the messages of a failed test that the final report repeats.
	reportedMessages = 10
)

// testMessage matches the start of what a test has passed to Log, Error or Fatal.
var testMessage = regexp.MustCompile(`(?m)^ +(\w+\.go:\d+): .{0,400}`)

// An event is a line of `go test -json`.
type event struct {
	Action, Package, Test, Output, Key string
	Elapsed                            float64
}

// A testID names a top-level test, or with an empty name the package itself.
type testID struct{ pkg, name string }

func (id testID) String() string {
	return strings.TrimSpace(strings.TrimPrefix(id.pkg, module+"/") + " " + id.name)
}

// An attempt is one run of a shard's command.
type attempt struct {
	shard    string
	command  []string
	out, log io.Writer
	meter    *cpuMeter
	// testBegins is called whenever a test begins.
	testBegins func()

	output     map[testID][]string // the last lines of each test that has not ended
	repeatable map[testID]bool
	completed  map[string]bool // the packages that have run all their tests, and failed
	passed     []testID
	failed     []testID // tests, and packages in which no test failed
	messages   []string // the last ones of each failed test
	skipped    []string
	err        error // of the command
}

func newAttempt(out, log io.Writer, shard string, command []string) *attempt {
	return &attempt{
		shard: shard, command: command, out: out, log: log, meter: newCPUMeter(), testBegins: func() {},
		output: map[testID][]string{}, repeatable: map[testID]bool{}, completed: map[string]bool{},
	}
}

// run runs the command and follows its output.
func (a *attempt) run() {
	fmt.Fprintln(a.log, strings.Join(a.command, " "))
	done := make(chan struct{})
	defer close(done)
	go a.meter.watch(done)
	cmd := exec.Command(a.command[0], a.command[1:]...)
	reader, writer := io.Pipe()
	cmd.Stdout, cmd.Stderr = writer, writer
	go func() {
		a.err = cmd.Run()
		_ = writer.Close() // a pipe's Close never fails
	}()
	lines := bufio.NewReader(reader)
	for {
		line, err := lines.ReadString('\n')
		a.readLine(line)
		if err != nil {
			break
		}
	}
	a.finish()
}

func (a *attempt) readLine(line string) {
	var e event
	if json.Unmarshal([]byte(line), &e) != nil || e.Action == "" {
		e = event{Action: "output", Output: line}
	}
	fmt.Fprint(a.log, e.Output)
	a.meter.follow(e)
	name, _, isSubtest := strings.Cut(e.Test, "/")
	id := testID{e.Package, name}
	switch {
	case e.Output != "":
		a.completed[e.Package] = a.completed[e.Package] || name == "" && e.Output == "FAIL\n"
		lines := append(a.output[id], e.Output)
		a.output[id] = lines[max(0, len(lines)-keptLines):]
	case e.Action == "run":
		a.testBegins()
	case e.Action == "attr" && e.Key == testtier.RepeatAttr && !isSubtest:
		a.repeatable[id] = true
	case e.Action == "skip" && name != "":
		a.skipped = append(a.skipped, testID{e.Package, e.Test}.String())
		a.show("SKIPPED", id)
	case isSubtest:
	case e.Action == "fail" && name == "":
		a.failPackage(id)
	case e.Action == "fail":
		a.fail("FAIL", id)
	case e.Action == "pass" || e.Action == "skip": // a package without tests is skipped
		a.pass(id, e.Elapsed)
	}
}

func (a *attempt) pass(id testID, seconds float64) {
	delete(a.output, id)
	if id.name == "" {
		return
	}
	a.passed = append(a.passed, id)
	if seconds >= slowSeconds {
		fmt.Fprintf(a.out, "%s: ok %s (%.0f s)\n", a.shard, id, seconds)
	}
}

func (a *attempt) fail(verdict string, id testID) {
	a.failed = append(a.failed, id)
	a.messages = append(a.messages, lastMessages(a.output[id])...)
	a.show(verdict, id)
}

// lastMessages returns the messages at the end of a test's output. It keeps only the first of consecutive messages
// from one line of code, so that a dump of each node's state does not displace the cause of the failure.
func lastMessages(output []string) (messages []string) {
	previous := ""
	for _, match := range testMessage.FindAllStringSubmatch(strings.Join(output, ""), -1) {
		message, position := match[0], match[1]
		if position != previous {
			messages = append(messages, message)
		}
		previous = position
	}
	return messages[max(0, len(messages)-reportedMessages):]
}

// failPackage records a package's failure, unless those of its tests explain it.
func (a *attempt) failPackage(pkg testID) {
	if !slices.ContainsFunc(a.failed, func(id testID) bool { return id.pkg == pkg.pkg }) {
		a.fail("FAIL", pkg)
	}
}

// finish accounts for the tests that a panic or a time-out has interrupted, and for output that
// belongs to no package: that of the compiler or of a script.
func (a *attempt) finish() {
	for _, id := range slices.Collect(maps.Keys(a.output)) {
		if id.name != "" {
			a.fail("UNFINISHED", id)
		}
	}
	command := testID{name: "the command"}
	switch {
	case a.err != nil:
		a.output[command] = append(a.output[testID{}], a.err.Error()+"\n")
		if len(a.failed) == 0 {
			a.failed = append(a.failed, command)
			a.messages = lastMessages(a.output[command])
		}
		a.show("FAIL", command)
	case len(a.passed) == 0 && slices.Contains(a.command, "-json"):
		a.output[command] = []string{"no test has run\n"}
		a.fail("FAIL", command)
	case len(a.passed) == 0:
		a.passed = append(a.passed, command)
	}
}

// show prints a test's output in one write, so that other shards do not interrupt it.
func (a *attempt) show(verdict string, id testID) {
	lines := a.output[id]
	lines = lines[max(0, len(lines)-shownLines):]
	fmt.Fprintf(a.out, "%s: %s %s\n%s", a.shard, verdict, id, strings.Join(lines, ""))
	delete(a.output, id)
}

// mayRepeat reports whether the attempt has failed only in tests that allow a second run.
// After a panic or a time-out other tests have not run, so repeating the failed ones is not enough.
func (a *attempt) mayRepeat() bool {
	final := func(id testID) bool { return !a.repeatable[id] || !a.completed[id.pkg] }
	return len(a.failed) > 0 && !slices.ContainsFunc(a.failed, final)
}
