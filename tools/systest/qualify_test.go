package systest

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestQualify qualifies a secure cluster. Only --failover may restart a node, the report must not
// have a token or an export rule, and no file may remain.
func TestQualify(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startSecureCluster(t, 3, 0)
	const privateClient = "192.0.2.77"
	token := strings.TrimSpace(c.must(1, "cluster", "token"))
	qualify := func(flags string, status int, patterns ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 10*testtier.Guard)
		defer cancel()
		args := "qualify /main --duration 10ms --size 1MiB --files 8 --jobs 2 --config " + c.path(1, "hawser.yaml") + " " + flags
		cmd := c.lab.Command(ctx, 1, hawser, strings.Fields(args)...)
		out, err := cmd.CombinedOutput()
		t.Logf("hawser %s: %v\n%s", args, err, out)
		if got := cmd.ProcessState.ExitCode(); got != status {
			t.Errorf("the exit status is %d, want %d", got, status)
		}
		for _, p := range patterns {
			if !regexp.MustCompile("(?s)" + p).Match(out) {
				t.Errorf("the output has no match for %s", p)
			}
		}
		if strings.Contains(string(out), token) || strings.Contains(string(out), privateClient) {
			t.Error("the output has the token or an export rule")
		}
	}
	wantRestarts := func(want int) {
		t.Helper()
		got := 0
		for _, n := range c.nodes {
			log, err := os.ReadFile(n.Log())
			if err != nil {
				t.Fatal(err)
			}
			got += strings.Count(string(log), "this node restarts on request")
		}
		if got != want {
			t.Errorf("%d nodes have restarted, want %d", got, want)
		}
	}

	qualify("--failover", 2, "needs a floating address")
	for i := range 3 {
		c.must(1, "address", "add", floating(i)+"/24")
		c.server(floating(i))
	}
	qualify("--failover", 2, "Result: error\nerror: the throughput through node n1 was not measured.*no_root_squash")

	// The second rule is a warning of doctor, so the status is 1 on any machine.
	c.must(1, "export", "add", "/main", "10.77.0.0/24(rw,no_root_squash)", privateClient+"(rw,insecure)")
	if out, _ := c.admin(1, "doctor"); !strings.Contains(out, privateClient) { // it exits 1 for that warning
		t.Fatalf("doctor does not name the client, so the test cannot show that the report omits it:\n%s", out)
	}
	patterns := []string{
		"Result: warning", `warning: cluster, security: .hawser doctor. shows 1 warning`, `small-read +\d`, `\d\d\d passed, 0 failed`,
		"--failover was not given", `== Links\s+FROM[^\n]*(\nn\d +n\d +[\d.]+ MB/s[^\n]*){6}\n\n`,
	}
	for i := 1; i <= 3; i++ {
		patterns = append(patterns, fmt.Sprintf(
			`== Node n%d [^=]*\d CPUs[^=]*node: write [\d.]*[1-9][^=]*n%[1]d/disk \(node.disks\): median latency[^=]* mtu `, i))
		// A test machine can be too full for the measurement.
		patterns = append(patterns, fmt.Sprintf(`Disk: [^\n]*n%d/disk, [^\n]*; write \d|n%[1]d/disk was not measured: it has`, i))
	}
	qualify("", 1, patterns...)
	wantRestarts(0)

	qualify("--failover -o json", 1, `"status": "warning"`, `"failover": \{\s*"node": "n[23]",[^}]*"longest_write_ns": [1-9]`)
	wantRestarts(1)
	c.waitHealthy(testtier.Guard)
	if out := c.must(1, "find", "/main"); strings.Contains(out, "/main/") {
		t.Errorf("files remain:\n%s", out)
	}
	c.check()
}
