package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/conf"
)

// A configReport is the JSON output of `hawser config check`.
type configReport struct {
	Valid    bool     `json:"valid"`
	Errors   []string `json:"errors,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

func (s *shared) configVerb() *cobra.Command {
	cmd := &cobra.Command{Use: "config", Short: "Check and show configuration files"}
	cmd.AddCommand(
		s.setFlag(s.outputFlag(&cobra.Command{
			Use: "check [FILE]", Short: "Validate a configuration", Args: cobra.MaximumNArgs(1),
			RunE: s.checkConfig,
		})),
		s.setFlag(s.outputFlag(&cobra.Command{
			Use: "show [FILE]", Short: "Show the effective configuration, and where each value came from", Args: cobra.MaximumNArgs(1),
			RunE: func(cmd *cobra.Command, args []string) error {
				c, sources, err := s.loadConfigArg(cmd, args)
				if err != nil {
					return fmt.Errorf("invalid configuration:\n%w", err)
				}
				return s.printConfig(cmd.OutOrStdout(), c, sources)
			},
		})),
		s.outputFlag(&cobra.Command{
			Use: "defaults", Short: "Print a commented configuration file with every default", Args: cobra.NoArgs,
			RunE: func(cmd *cobra.Command, _ []string) error {
				return s.printConfig(cmd.OutOrStdout(), conf.Default(), nil)
			},
		}),
	)
	return cmd
}

// setFlag adds --set to a command that loads the configuration.
func (s *shared) setFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringArrayVar(&s.overrides, "set", nil, "override a setting of the file and the environment, as `KEY=VALUE`; can be repeated")
	return cmd
}

// loadConfigArg loads the optional FILE argument and prints its warnings.
func (s *shared) loadConfigArg(cmd *cobra.Command, args []string) (conf.Config, conf.Sources, error) {
	file := s.configFile()
	if len(args) > 0 {
		file = args[0]
	}
	c, sources, err := conf.LoadWith(file, s.overrides)
	for _, warning := range c.Warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", warning)
	}
	return c, sources, err
}

func (s *shared) checkConfig(cmd *cobra.Command, args []string) error {
	c, _, invalid := s.loadConfigArg(cmd, args)
	report := configReport{Valid: invalid == nil, Warnings: c.Warnings}
	if invalid != nil {
		report.Errors = strings.Split(invalid.Error(), "\n")
	}
	err := s.print(cmd.OutOrStdout(), report, func(w io.Writer) {
		if report.Valid {
			fmt.Fprintln(w, "the configuration is valid")
		}
	})
	if invalid != nil {
		return fmt.Errorf("invalid configuration:\n%w", invalid)
	}
	return err
}

// printConfig writes c as YAML or JSON. Both forms load as a configuration file.
func (s *shared) printConfig(w io.Writer, c conf.Config, sources conf.Sources) error {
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
	return s.print(w, sections, func(w io.Writer) { fmt.Fprint(w, text) })
}
