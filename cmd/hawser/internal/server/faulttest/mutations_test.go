package faulttest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// detectedBy names, for each bug of package mutation, the ordinary scenarios that detect it soonest.
// If a bug survives, strengthen the workloads or the oracles. Do not write a scenario for it.
var detectedBy = map[string][]string{
	"nosync":      {"TestPowerCuts/all/both-leader"},
	"earlyack":    {"TestPowerCutDuringStall/others/both-leader"},
	"joinedack":   {"TestPowerCutDuringStall/others/both-leader"},
	"minority":    {"TestThreeNodeLinks/refuse/together/ab-ac-ba-ca"},
	"oldterm":     {"TestLeaderInMinority/1"},
	"restore":     {"TestReplyLostAfterSnapshot/three"},
	"resend":      {"TestLostReplies/kill/follower"},
	"noconfirm":   {"TestFrozen/long/both-leader"},
	"joinlate":    {"TestDegraded/slow-node/follower"},
	"firstvote":   {"TestRestartAllWithOldData/together/both-leader", "TestRestartAllWithOldData/together/follower"},
	"leasegate":   {"TestThreeNodeLinks/drop/apart/bc-cb"},
	"forever":     {"TestThreeNodeLinks/drop/apart/bc-cb"},
	"stale":       {"TestThreeNodeLinks/drop/apart/bc-cb"},
	"createscope": {"TestDegraded/slow-node/follower"},
	"newinode":    {"TestDegraded/slow-node/follower"},
	"namescope":   {"TestDegraded/slow-node/follower"},
	"refusestale": {"TestDegraded/slow-node/follower"},
	"refuseown":   {"TestLostReplies/kill/volume-leader"},
	"nofence":     {"TestFrozen/long/follower"},
	"takeover":    {"TestNodeDown/kill/follower"},
	"serving":     {"TestThreeNodeLinks/drop/together/ab-ac-ba-ca"},
	"twice":       {"TestLostReplies/kill/volume-leader"},
	"rewrite":     {"TestWritesRepeatedWithoutQuorum/three"},
	"locks":       {"TestNodeDown/kill/follower"},
	"droplocks":   {"TestNodeDown/kill/follower"},
	"undelete":    {"TestUndeleteKeepsLocks/holds"},
	"lostclose":   {"TestCrashAfterClose/lost"},
	"closeopen":   {"TestCrashAfterClose/again"},
	"joinedwrite": {"TestNodeDown/power/follower", "TestDegraded/slow-node/follower"},
	"joinedtwice": {"TestLostReplies/kill/follower", "TestLostReplies/kill/volume-leader"},
	"gcinflight":  {"TestBusyJobs/interrupt", "TestBusyJobs/away"},
	"gcfilling":   {"TestBusyJobs/replace"},
	"gcleftover":  {"TestFullCluster/bad-blocks"},
	"lostearly":   {"TestFullCluster/bad-blocks"},
	"gcrecoded":   {"TestFeaturePairs/clones-conversions"},
	"gcsnapshot":  {"TestFeaturePairs/clones-snapshots"},
	"gcclone":     {"TestFeaturePairs/clones-snapshots"},
	"putnosync":   {"TestPowerCutDuringStall/others/both-leader", "TestPowerCuts/all/both-leader"},
	"putsome":     {"TestNodeDown/power/follower"},
	"lastdisk":    {"TestLastDisk/return"},
	"fillshort":   {"TestBusyJobs/replace"},
	"fillopen":    {"TestBusyJobs/replace"},
	"movefence":   {"TestFeaturesWithMoves"},
	"movedeleg":   {"TestFeaturesWithMoves"},
	"movelocks":   {"TestFeaturesWithMoves"},
}

// An oracle is a check of safety, and the messages with which it fails a scenario.
type oracle struct{ name, messages string }

// oracles lists the failures that count as a detection. A stall, a timeout or a panic does not.
var oracles = []oracle{
	{"agreement of the logs", `the replicas disagree`},
	{"exactly-once execution", `has executed again|has executed twice`},
	{"fencing", `although its writer .* is fenced|before the replaced writer .* is fenced`},
	{"durability of the log", `has lost durable entries|has lost its durable term`},
	{"read indexes", `a stale read index`},
	{"consistent metadata", `finds the metadata inconsistent`},
	{"check --data", `check --data finds`},
	{"linearizability", `is not linearizable|a stale read:|is missing, or its predecessor`},
	{"acknowledged data", `acknowledged data is unreadable|bytes that differ from|lacks copies of|is missing, and could not be repaired`},
	{"reads with a node missing", `Write:false .*last error: .*NFS4ERR_IO`},
	{"the verdict that data is lost", `is called lost`},
	{"state across a failover", `has lost its state within its lease`},
	{"silence without a quorum", `cannot have a serving lease`},
	{"mutual exclusion", `mutual exclusion is broken|the counter under the lock is|although a client holds a lock`},
	{"open files", `still counts as open|counts as closed`},
	{"release of locks", `although nobody holds a conflicting lock`},
	{"delegations", `without a recall|under a write delegation|after another client has written|although a client holds a delegation`},
}

// maxAttempts is the number of runs after which a bug has survived. A bug that one run in five
// detects survives them with a probability of 2e-10.
const maxAttempts = 100

// TestMutations plants each bug of package mutation in turn. Its scenarios run with one seed
// after another, and an oracle must fail one of them.
func TestMutations(t *testing.T) {
	testtier.Mutation(t)
	testtier.FullOnly(t)
	if os.Getenv(mutation.Env) != "" {
		t.Skip("this process has a bug of its own")
	}
	first := testtier.Seed(t)
	for _, bug := range mutation.Bugs() {
		t.Run(bug.Name, func(t *testing.T) {
			t.Parallel()
			scenarios := detectedBy[bug.Name]
			if len(scenarios) == 0 {
				t.Fatal("detectedBy has no scenario for this bug")
			}
			var cpu time.Duration
			for i := range maxAttempts {
				name, seed := scenarios[i%len(scenarios)], first+uint64(i)
				output, state := runWithBug(t, bug.Name, name, seed)
				cpu += state.UserTime() + state.SystemTime()
				if state.Success() {
					continue
				}
				o, message := firedOracle(output)
				if o != nil {
					t.Logf("detected by %q in run %d, after %.1f s of CPU time: %s, seed %d: %.300s", o.name, i+1, cpu.Seconds(), name, seed, message)
					return
				}
				t.Logf("%s, seed %d, has failed without an oracle: %.300s", name, seed, message)
			}
			t.Errorf("%d runs of %v have not detected that %s", maxAttempts, scenarios, bug.Effect)
		})
	}
}

// runWithBug runs a scenario in a process that has a bug. It returns the output and how the process ended.
func runWithBug(t *testing.T, bug, scenario string, seed uint64) (string, *os.ProcessState) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	pattern := "^" + strings.ReplaceAll(scenario, "/", "$/^") + "$"
	ctx, cancel := context.WithTimeout(t.Context(), 2*testtier.Guard) // a bug may hang the scenario
	defer cancel()
	cmd := exec.CommandContext(ctx, self, "-test.v", "-test.failfast", "-test.run", pattern)
	cmd.Env = append(os.Environ(),
		mutation.Env+"="+bug, testtier.Env+"=full", fmt.Sprint("HAWSER_SEED=", seed), "HAWSER_SIM=", "HAWSER_TEST_LOG=",
		"TMPDIR="+t.TempDir(), // a failed scenario leaves its log there
	)
	output, err := cmd.CombinedOutput()
	switch {
	case cmd.ProcessState == nil:
		t.Fatal(err)
	case err == nil && !strings.Contains(string(output), "--- PASS: "+scenario+" "):
		t.Fatalf("the scenario %s has not run:\n%s", scenario, output)
	}
	return string(output), cmd.ProcessState
}

var failureLine = regexp.MustCompile(`(?m)( FAILED: |^panic: ).*`)

// firedOracle returns the oracle that has failed a scenario, or nil, and the message of the failure.
func firedOracle(output string) (*oracle, string) {
	lines := failureLine.FindAllString(output, -1)
	for _, line := range lines {
		for _, o := range oracles {
			if regexp.MustCompile(` FAILED: .*(` + o.messages + `)`).MatchString(line) {
				return &o, line
			}
		}
	}
	if len(lines) == 0 {
		return nil, output[max(len(output)-300, 0):]
	}
	return nil, lines[0]
}

// TestEveryBugHasScenarios checks in the gate that detectedBy has exactly the bugs of package mutation.
func TestEveryBugHasScenarios(t *testing.T) {
	var bugs []string
	for _, b := range mutation.Bugs() {
		bugs = append(bugs, b.Name)
	}
	slices.Sort(bugs)
	if listed := sortedKeys(detectedBy); !slices.Equal(listed, bugs) {
		t.Errorf("detectedBy has %v, but the bugs are %v", listed, bugs)
	}
}
