package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/qualify"
	"github.com/hawserfs/hawser/cmd/hawser/internal/doctor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/speedtest"
	"github.com/hawserfs/hawser/tools/bench"
	"github.com/hawserfs/hawser/tools/conformance"
)

func qualifyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "qualify PATH", Short: "Test a new cluster on its hardware, and print a report to share", Args: cobra.ExactArgs(1),
		Long: "Check every node, measure its disks and its links one by one, and name those that are far slower than\n" +
			"their peers. Then measure the throughput through each NFS node of the pool of PATH, and run\n" +
			"`hawser bench nfs` and `hawser conformance`. Run it as root on a node. PATH must be exported to that\n" +
			"node with rw,no_root_squash. The tests load the cluster for several minutes, and remove their files.\n\n" +
			"The report has the nodes' names, addresses and disk paths, but no secret. The exit status is 2 for an\n" +
			"error, 1 for a warning or a usage error, and otherwise 0.",
		Example: "  hawser qualify /main\n  hawser qualify /main/scratch --failover -o json",
	}
	o := qualify.Options{Bench: bench.Default()}
	o.Bench.UID, o.Bench.GID = uint32(os.Getuid()), uint32(os.Getgid())
	o.Bench.Jobs, o.Bench.Conns = 16, 4
	f := cmd.Flags()
	f.BoolVar(&o.Failover, "failover", false, "also restart one node, while a client uses its floating address")
	f.DurationVar(&o.Bench.Duration, "duration", o.Bench.Duration, "duration of each run of a benchmark")
	f.Var(newBytes(&o.Bench.FileSize), "size", "size of each job's large file")
	f.IntVar(&o.Bench.Files, "files", o.Bench.Files, "files in the large directory, and small files in the tree")
	f.IntVarP(&o.Bench.Jobs, "jobs", "j", o.Bench.Jobs, "number of concurrent workers")
	withJSON(action(cmd, noTimeout, func(ctx context.Context, c *call) error {
		if serverURLs(cmd) != "" {
			return usageError(cmd, errors.New("the command checks this machine, so it cannot use --server: run it on a node"))
		}
		if err := o.Bench.CheckLimits(); err != nil {
			return usageError(cmd, err)
		}
		o.Path, o.Progress = c.args[0], (&progressLog{w: c.errOut}).show
		o.Doctor = func(ctx context.Context) doctor.Report {
			return doctor.Node(ctx, configOf(cmd).file(), cmd.Root().Version)
		}
		r, err := qualify.Run(ctx, &c.Endpoints, o)
		if err != nil {
			fmt.Fprintln(c.errOut, "hawser:", err)
			return exitStatusOf(doctor.Error) // the usual status of an error stands for a warning here
		}
		return printQualification(cmd, r)
	}))
	return askOnTerminal(cmd, func(context.Context, *call) []string {
		if !o.Failover {
			return nil
		}
		return []string{"one node will restart, and the clients of its static address will wait meanwhile"}
	})
}

// printQualification prints a report, and returns the command's exit status.
func printQualification(cmd *cobra.Command, r *qualify.Report) error {
	text := bufio.NewWriter(cmd.OutOrStdout()) // it keeps the first error of a write
	err := printResult(cmd, r, func(io.Writer) { writeQualification(text, r) })
	err = errors.Join(err, text.Flush())
	if err != nil {
		fmt.Fprintln(cmd.ErrOrStderr(), "hawser: the report was not written:", err)
		return exitStatusOf(doctor.Error)
	}
	return exitStatusOf(r.Status)
}

func writeQualification(w io.Writer, r *qualify.Report) {
	fmt.Fprintf(w, "Qualification of a Hawser %s cluster, run on node %s at %s\nResult: %s\n", r.Version, r.Client, r.Began.Format(time.RFC3339), r.Status)
	writeEach(w, "error:", r.Errors)
	writeReasons(w, r)
	for _, n := range r.Nodes {
		writeQualifiedNode(w, n)
	}
	if len(r.Links) > 0 {
		fmt.Fprint(w, "\n== Links\n\n")
		asTable(writeLinkSpeeds)(w, r.Links)
	}
	fmt.Fprint(w, "\n== Cluster\n\n")
	writeQualifiedFindings(w, r.Findings)
	if r.Bench != nil {
		fmt.Fprintf(w, "\n== Benchmark\n\nClass: %s\n", r.Class)
		_ = r.Bench.WriteText(w) // like the other writes here
	}
	if c := r.Conformance; c != nil {
		fmt.Fprintf(w, "\n== Conformance\n\n%d passed, %d failed, %d skipped\n", c.Passed, c.Failed, c.Skipped)
		for _, result := range c.Results {
			if result.Outcome == conformance.Failed {
				fmt.Fprintln(w, result.String())
			}
		}
	}
	fmt.Fprint(w, "\n== Failover\n\n")
	if f := r.Failover; f != nil {
		fmt.Fprintf(w, "Node %s handed off %s and restarted. The client kept its lock and all %d writes, of which the slowest took %v.\n",
			f.Node, f.Address, f.Writes, f.LongestWrite.Round(time.Millisecond))
	} else {
		fmt.Fprintln(w, "There is no result, because --failover was not given or because of an error above.")
	}
}

// writeReasons lists the findings that keep the result from being ok. The sections have their remedies.
func writeReasons(w io.Writer, r *qualify.Report) {
	write := func(subject string, findings []doctor.Finding) {
		for _, f := range findings {
			if f.Severity == doctor.Warning || f.Severity == doctor.Error {
				fmt.Fprintf(w, "%s: %s, %s: %s\n", f.Severity, subject, f.Check, quoteUnprintable(f.Message))
			}
		}
	}
	for _, n := range r.Nodes {
		write("node "+string(n.Name), n.Findings)
	}
	write("cluster", r.Findings)
}

func writeQualifiedNode(w io.Writer, n qualify.Node) {
	fmt.Fprintf(w, "\n== Node %s (%s)\n\n", n.Name, n.Roles)
	if n.CPUs > 0 {
		fmt.Fprintf(w, "Machine: %d CPUs, %s of memory, Linux %s\n", n.CPUs, humanize.IBytes(n.Memory), n.Kernel)
		fmt.Fprintf(w, "Network: MTU %d, round trip %v\n", n.MTU, n.RoundTrip.Round(time.Microsecond))
	}
	if d := n.Metadata; d != nil {
		fmt.Fprintf(w, "Metadata disk: %s, %s%s\n", d.Path, cmp.Or(d.Class, "unknown class"), describeDiskSpeed(&d.Speed))
	}
	for _, d := range n.Disks {
		size := humanize.IBytes(d.Capacity)
		fmt.Fprintf(w, "Disk: %s, %s, %s%s\n", d.Path, cmp.Or(d.Class, "unknown class"), size, describeDiskSpeed(d.Speed))
	}
	if t := n.Throughput; t != nil {
		fmt.Fprintf(w, "Throughput through this node: write %.1f MB/s, read %.1f MB/s\n", t.Write, t.Read)
	}
	fmt.Fprintln(w)
	writeQualifiedFindings(w, n.Findings)
}

// describeDiskSpeed returns the end of a disk's line.
func describeDiskSpeed(s *speedtest.DiskSpeed) string {
	if s == nil {
		return "; not measured"
	}
	return fmt.Sprintf("; write %s, read %s, sync %v", qualify.FormatRate(s.Write), qualify.FormatRate(s.Read), s.Sync)
}

func writeLinkSpeeds(w io.Writer, links []qualify.Link) {
	fmt.Fprintln(w, "FROM\tTO\tRATE\tROUND TRIP")
	for _, l := range links {
		fmt.Fprintf(w, "%s\t%s\t%s\t%v\n", l.From, l.To, qualify.FormatRate(l.Rate), l.RoundTrip)
	}
}

// writeQualifiedFindings writes findings as doctor does, but with one line for all checks that say only that they passed.
func writeQualifiedFindings(w io.Writer, findings []doctor.Finding) {
	var shown []doctor.Finding
	var passed []string
	for _, f := range findings {
		if f.Message == qualify.Passed {
			passed = append(passed, f.Check)
		} else {
			shown = append(shown, f)
		}
	}
	if len(passed) > 0 {
		shown = append(shown, doctor.Finding{Check: "others", Severity: doctor.OK, Message: "passed: " + strings.Join(passed, ", ")})
	}
	writeDoctor(w, doctor.Report{Findings: shown})
}
