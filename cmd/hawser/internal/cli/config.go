package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/doctor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/conf"
)

// A configReport is the JSON output of `hawser config check`.
type configReport struct {
	Valid         bool     `json:"valid"`
	Errors        []string `json:"errors,omitempty"`
	Warnings      []string `json:"warnings,omitempty"`
	*conf.Changes          // after a reload
}

func configCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "config", Short: "Check, reload and show configuration files"}
	cmd.AddCommand(
		configCheck(),
		withOverrides(withJSON(&cobra.Command{
			Use: "show [FILE]", Short: "Show the effective configuration, and where each value came from", Args: cobra.MaximumNArgs(1),
			RunE: func(cmd *cobra.Command, args []string) error {
				c, sources, err := loadConfigArg(cmd, args)
				if err != nil {
					return fmt.Errorf("invalid configuration:\n%w", err)
				}
				return printConfig(cmd, c, sources)
			},
		})),
		withJSON(&cobra.Command{
			Use: "defaults", Short: "Print a commented configuration file with every default", Args: cobra.NoArgs,
			RunE: func(cmd *cobra.Command, _ []string) error {
				return printConfig(cmd, conf.Default(), nil)
			},
		}),
	)
	return cmd
}

// loadConfigArg loads the optional FILE argument and prints its warnings.
func loadConfigArg(cmd *cobra.Command, args []string) (conf.Config, conf.Sources, error) {
	source := configOf(cmd)
	file := source.file()
	if len(args) > 0 {
		file = args[0]
	}
	c, sources, err := source.loadFile(file)
	writeEach(cmd.ErrOrStderr(), "warning:", c.Warnings)
	return c, sources, err
}

func configCheck() *cobra.Command {
	cmd := withOverrides(withJSON(&cobra.Command{
		Use: "check [FILE]", Short: "Validate a configuration, and optionally reload it", Args: cobra.MaximumNArgs(1),
		Long: "Validate a configuration, match its subnets and disk patterns, and load its certificates, keys, keytab and\n" +
			"token. If those steps fail, that is only a warning for a FILE, which may be meant for another machine.\n\n" +
			"With --reload, which `systemctl reload hawser` uses, only the settings are validated, and this node's server\n" +
			"then reads its own file again. It applies the settings that it can, and names those that need a restart.",
	}))
	reload := cmd.Flags().Bool("reload", false, "if the configuration is valid, make the running server apply it")
	cmd.MarkFlagsMutuallyExclusive("reload", "set")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *reload && len(args) > 0 {
			return usageError(cmd, errors.New("a server reloads only its own file: name that with --config"))
		}
		return checkConfig(cmd, args, *reload)
	}
	return cmd
}

func checkConfig(cmd *cobra.Command, args []string, reload bool) error {
	c, _, invalid := loadConfigArg(cmd, args)
	if ignoreSubnets(invalid) == nil && !reload { // the server checks the new disks; an old one may hang
		_, unmatched := disk.Expand(c)
		unloadable := errors.Join(invalid, unmatched, doctor.CheckCredentials(c))
		invalid = c.CheckDisks()
		if len(args) == 0 {
			invalid = errors.Join(invalid, unloadable)
		} else if unloadable != nil { // the file may be meant for another machine
			warnings := strings.Split(unloadable.Error(), "\n")
			writeEach(cmd.ErrOrStderr(), "warning:", warnings)
			c.Warnings = append(c.Warnings, warnings...)
		}
		// A restart of this node alone would take it out of its cluster. A stopped one may be part of a full stop.
		tooOld := (&member.Config{Self: cluster.NodeID(c.Node.Name), Dir: c.Node.Data}).CheckServes()
		if tooOld != nil && len(args) == 0 && serverRuns(cmd.Context(), c) {
			invalid = errors.Join(invalid, tooOld)
		} else if tooOld != nil {
			writeEach(cmd.ErrOrStderr(), "warning:", []string{tooOld.Error()})
			c.Warnings = append(c.Warnings, tooOld.Error())
		}
	}
	report := configReport{Valid: invalid == nil, Warnings: c.Warnings}
	if invalid != nil {
		report.Errors = strings.Split(invalid.Error(), "\n")
	}
	if invalid == nil && reload {
		ctx, cancel := context.WithTimeout(cmd.Context(), shortTimeout)
		defer cancel()
		client := api.Dial(c.Listen.Admin)
		client.Command = subcommandOf(cmd)
		changes, err := client.ReloadConfig(ctx)
		if api.NotRunning(err) {
			return fmt.Errorf("%w\nif you have changed listen.admin or node.data, restart the server instead", err)
		}
		if err != nil {
			return err
		}
		report.Changes = &changes
	}
	err := printResult(cmd, report, report.write)
	if invalid != nil {
		return fmt.Errorf("invalid configuration:\n%w", invalid)
	}
	return err
}

// serverRuns reports whether a server listens on the admin socket of c.
func serverRuns(ctx context.Context, c conf.Config) bool {
	ctx, cancel := context.WithTimeout(ctx, shortTimeout)
	defer cancel()
	_, err := api.Dial(c.Listen.Admin).Status(ctx)
	return !api.NotRunning(err)
}

func (r configReport) write(w io.Writer) {
	switch {
	case r.Changes != nil:
		fmt.Fprintln(w, "applied:", cmp.Or(strings.Join(r.Applied, ", "), "no change"))
		if len(r.NeedsRestart) > 0 {
			fmt.Fprintln(w, "needs a restart:", strings.Join(r.NeedsRestart, ", "))
		}
	case r.Valid:
		fmt.Fprintln(w, "the configuration is valid")
	}
}

// printConfig writes c as YAML or JSON. Both forms load as a configuration file.
func printConfig(cmd *cobra.Command, c conf.Config, sources conf.Sources) error {
	text := conf.YAMLWithSources(c, sources)
	var sections map[string]map[string]any
	if err := yaml.Unmarshal([]byte(text), &sections); err != nil {
		return fmt.Errorf("encode configuration: %w", err)
	}
	if sources != nil {
		sections["x-sources"] = map[string]any{} // loading ignores keys that start with x-
		for path, source := range sources {
			sections["x-sources"][path] = source
		}
	}
	return printResult(cmd, sections, func(w io.Writer) { fmt.Fprint(w, text) })
}
