package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/health"
	"github.com/hawserfs/hawser/internal/problem"
)

// An ExitStatus is returned by a command that has printed its result and only
// needs the process to exit with this status.
type ExitStatus int

// Error implements error.
func (e ExitStatus) Error() string { return fmt.Sprintf("exit status %d", int(e)) }

func healthCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "health", Short: "Check health for monitoring: exit 0 (OK), 1 (warning) or 2 (critical)", Args: cobra.NoArgs,
		Long: "Check this node and its view of the cluster. The exit status is:\n\n" +
			"  0  OK        `hawser status` lists no problem\n" +
			"  1  WARNING   it lists a problem that is not critical, such as reduced redundancy\n" +
			"  2  CRITICAL  this node is unreachable, sick, not a member or not serving NFS; a group has no\n" +
			"               leader; data is unreadable; a volume's writes are blocked or have no space;\n" +
			"               a node's NFS port is closed; or a floating address is unserved, unusable or off the\n" +
			"               clients' network, or the takeover hook has failed to route it\n\n" +
			"A line that begins with \"->\" says what to do about the problem above it.\n" +
			"Lines that begin with \"risk:\" name unsafe choices and checks that are off, and do not change the exit status.\n" +
			"Nor does the warning that the cluster is open. With -o json, problem_details lists the problems.",
		Annotations: map[string]string{toleratesInvalidConfig: ""},
	}
	cmd.Flags().Duration("timeout", 8*time.Second, "how long to wait for the server")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var report health.Report
		if err := callServer(cmd, nil, flagTimeout, func(ctx context.Context, c *call) error {
			st, err := c.Status(ctx)
			report = health.Assess(st)
			return err
		}); err != nil {
			report = health.Unknown(err)
		}
		err := printResult(cmd, report, func(w io.Writer) { writeHealth(w, report) })
		switch report.Status {
		case problem.Critical:
			return ExitStatus(2)
		case problem.Warning:
			return ExitStatus(1)
		}
		return err
	}
	return withJSON(withSocket(cmd))
}

// writeHealth puts the summary on the first line, which monitoring systems display.
func writeHealth(w io.Writer, r health.Report) {
	texts, advice := r.Problems, newAdvice(r.Details)
	switch r.Status {
	case problem.OK:
		summary := "OK: all is well"
		if r.Open {
			summary += ", but with a WARNING: " + health.OpenClusterNotice
		}
		fmt.Fprintln(w, summary)
	case problem.Warning:
		fmt.Fprintln(w, "WARNING:", oneLine(texts[0]))
		advice.writeRemedy(w, texts[0])
		texts = texts[1:]
	case problem.Critical:
		fmt.Fprintln(w, "CRITICAL:", oneLine(strings.Join(r.Critical, "; ")))
	}
	advice.writeProblems(w, texts)
	writeEach(w, "risk:", r.Risks)
}
