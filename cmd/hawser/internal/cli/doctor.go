package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/doctor"
)

func doctorCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "doctor", Short: "Check a node's setup or a client's mount, and say what to change", Args: cobra.NoArgs,
		Long: "Check this node's disks, sync latency, clock, ports, limits and security settings. If its server is\n" +
			"running, also compare versions, clocks, MTUs and settings with the other nodes. Run it on every node,\n" +
			"as the server's user. It changes nothing.\n\n" +
			"With --mount, check a client's mount options, read-ahead and path to the server instead. That needs\n" +
			"no configuration, and works on a mount that hangs.\n\n" +
			"The exit status is 2 for an error, 1 for a warning, and otherwise 0. Notes are optional advice.",
		Example: "  hawser doctor\n  hawser doctor --mount /data",
	}
	mount := cmd.Flags().String("mount", "", "check the NFS mount that contains `PATH`")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var report doctor.Report
		switch {
		case *mount != "":
			report = doctor.Mount(cmd.Context(), *mount)
		case cmd.Flags().Changed("mount"):
			return usageError(cmd, errors.New("--mount needs a path"))
		default:
			report = doctor.Node(cmd.Context(), configOf(cmd).file(), cmd.Root().Version)
		}
		if err := cmd.Context().Err(); err != nil {
			return fmt.Errorf("interrupted: %w", err)
		}
		err := printResult(cmd, report, func(w io.Writer) { writeDoctor(w, report) })
		return cmp.Or(exitStatusOf(report.Status), err)
	}
	return withJSON(cmd)
}

// exitStatusOf returns the exit status for the worst finding of a report, or nil.
func exitStatusOf(worst doctor.Severity) error {
	switch worst {
	case doctor.Error:
		return ExitStatus(2)
	case doctor.Warning:
		return ExitStatus(1)
	}
	return nil
}

func writeDoctor(w io.Writer, r doctor.Report) {
	count := map[doctor.Severity]int{}
	for _, f := range r.Findings {
		count[f.Severity]++
		fmt.Fprintf(w, "%-8s %-10s %s\n", f.Severity, f.Check, quoteUnprintable(f.Message))
		if f.Remedy != "" {
			fmt.Fprintf(w, "%19s -> %s\n", "", quoteUnprintable(f.Remedy))
		}
	}
	fmt.Fprintf(w, "\nerrors: %d, warnings: %d, notes: %d\n", count[doctor.Error], count[doctor.Warning], count[doctor.Note])
}
