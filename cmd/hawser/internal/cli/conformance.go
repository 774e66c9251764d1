package cli

import (
	"fmt"
	"io"
	"regexp"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/tools/bench"
	"github.com/hawserfs/hawser/tools/conformance"
)

func conformanceCommand() *cobra.Command {
	cfg := conformance.Config{}
	var minors []int
	var run string
	var list bool
	cmd := &cobra.Command{
		Use: "conformance [SERVER]", Short: "Test an NFSv4 server for conformance to the RFCs", Args: cobra.MaximumNArgs(1),
		Long: "Test any NFSv4 server with the built-in client; nothing is mounted. SERVER is HOST/DIR or\n" +
			"HOST:PORT/DIR. The tests work in a temporary directory under DIR. Each rule cites its RFC section.\n" +
			"The permission rules need UID 0 and an export without root squashing.\n\n" +
			"The exit status is 1 if a rule fails.",
	}
	f := cmd.Flags()
	f.IntSliceVar(&minors, "minor", []int{0, 1, 2}, "minor versions to check")
	f.StringVar(&run, "run", "", "only the rules whose names match this regular expression")
	f.BoolVar(&list, "list", false, "list the rules")
	addUserFlags(f, &cfg.UID, &cfg.GID)
	f.Uint32Var(&cfg.Other, "other-uid", 65533, "a second, unprivileged user ID for the permission rules")
	f.DurationVar(&cfg.Timeout, "timeout", 0, "timeout per rule (default 1m)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if run != "" {
			var err error
			if cfg.Run, err = regexp.Compile(run); err != nil {
				return fmt.Errorf("--run: %w", err)
			}
		}
		if list {
			return listRules(cmd, cfg.Run)
		}
		if len(args) == 0 {
			return fmt.Errorf("missing argument SERVER: use HOST/DIR or HOST:PORT/DIR")
		}
		server, err := bench.ParseServer(args[0], "")
		if err != nil {
			return err
		}
		cfg.Addr, cfg.Dir = server.Addr, server.Dir
		for _, m := range minors {
			if m < 0 || m > 2 {
				return fmt.Errorf("--minor is %d: it must be 0, 1 or 2", m)
			}
			cfg.Minors = append(cfg.Minors, uint32(m))
		}
		out := cmd.OutOrStdout()
		if !wantsJSON(cmd) {
			cfg.Report = func(r conformance.Result) {
				if r.Outcome != conformance.Passed {
					fmt.Fprintln(out, r.String())
				}
			}
		}
		rep, err := conformance.Run(cmd.Context(), cfg)
		if err != nil {
			return err
		}
		err = printResult(cmd, rep, func(w io.Writer) {
			fmt.Fprintf(w, "%d passed, %d failed, %d skipped\n", rep.Passed, rep.Failed, rep.Skipped)
		})
		if err == nil && rep.Failed > 0 {
			return fmt.Errorf("%s breaks %d conformance rules", rep.Server, rep.Failed)
		}
		return err
	}
	return withJSON(cmd)
}

// listRules writes the rules that match.
func listRules(cmd *cobra.Command, run *regexp.Regexp) error {
	type rule struct {
		Name     string   `json:"name"`
		Section  string   `json:"section"`
		Versions []string `json:"versions"`
	}
	rules := []rule{}
	for _, c := range conformance.Cases() {
		if run != nil && !run.MatchString(c.Name) {
			continue
		}
		r := rule{Name: c.Name, Section: c.Section}
		for minor := range uint32(3) {
			if c.Minors.Has(minor) {
				r.Versions = append(r.Versions, fmt.Sprintf("4.%d", minor))
			}
		}
		rules = append(rules, r)
	}
	return printResult(cmd, rules, func(w io.Writer) {
		for _, r := range rules {
			fmt.Fprintf(w, "%s (%s) %v\n", r.Name, r.Section, r.Versions)
		}
	})
}
