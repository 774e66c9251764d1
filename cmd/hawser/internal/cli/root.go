// Package cli implements the subcommands of the hawser program.
package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/audit"
	"github.com/hawserfs/hawser/conf"
)

// defaultConfig is the default path of a node's configuration file.
const defaultConfig = "/etc/hawser/hawser.yaml"

// shared holds the state that all subcommands have in common.
type shared struct {
	version   string
	config    string
	overrides []string // of --set
	socket    string
	output    string
}

// Root returns the program's root command.
func Root(version string) *cobra.Command {
	s := &shared{version: version}
	cmd := &cobra.Command{
		Use:   "hawser",
		Short: "A clustered NFS server that stock Linux clients mount",
		Long: "Hawser is a clustered NFS server. Every node serves every file to the standard Linux NFS client. Run\n" +
			"`hawser dev` to try it on this machine.",
		Example:       "  hawser dev\n  hawser status\n  hawser volume create scratch",
		Version:       version,
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	cmd.PersistentFlags().StringVar(&s.config, "config", "", "the node's configuration file (default "+defaultConfig+" if it exists; or $HAWSER_CONFIG)")
	topic := func(title string, commands ...*cobra.Command) {
		cmd.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
		for _, c := range commands {
			c.GroupID = title
			cmd.AddCommand(c)
		}
	}
	topic("Running a node", s.server(), s.dev(), s.configVerb(), s.doctor())
	topic("Cluster and hardware", s.cluster(), s.node(), s.disk(), s.address(), s.cert(), s.rebalance(), s.safeToStop(), s.upgrade(), s.applyCommand())
	topic("Volumes and access", s.volume(), s.class(), s.exportCommand(), s.quota(), s.du(), s.locks())
	topic("Datasets and data protection", s.dataset(), s.snapshot(), s.lifecycle(), s.backup(), s.remote())
	topic("Monitoring", s.status(), s.health(), s.top(), s.clients(), s.events(), s.jobs(), s.audit())
	topic("Checking and recovery", s.check(), s.scrub(), s.repair(), s.file(), s.data())
	topic("Testing a server", s.bench(), s.conformance())
	cmd.AddCommand(s.versionCommand(), s.sentinel())
	cmd.InitDefaultCompletionCmd()
	cmd.SetFlagErrorFunc(flagError)
	applyConventions(cmd)
	useConfigSyntax(cmd)
	checkHelpTopics(cmd)
	return cmd
}

// configFile returns which configuration file to read, "" for none.
func (s *shared) configFile() string {
	if s.config != "" {
		return s.config
	}
	if env := os.Getenv("HAWSER_CONFIG"); env != "" {
		return env
	}
	if _, err := os.Stat(defaultConfig); err == nil {
		return defaultConfig
	}
	return ""
}

func (s *shared) load() (conf.Config, error) {
	c, _, err := conf.LoadWith(s.configFile(), s.overrides)
	return c, err
}

// admin adds the flags of a subcommand that calls the server, and returns a function that
// creates the client.
func (s *shared) admin(cmd *cobra.Command) func() (*api.Client, error) {
	cmd.PersistentFlags().StringVar(&s.socket, "socket", "", "admin socket of the server (default: listen.admin from the configuration)")
	return s.dial
}

// dial returns a client for the admin socket that the flags or the configuration name.
func (s *shared) dial() (*api.Client, error) {
	if s.socket != "" {
		return api.Dial(s.socket), nil
	}
	c, err := s.load()
	if err != nil {
		return nil, err
	}
	return api.Dial(c.Listen.Admin), nil
}

// outputFlag adds -o to a subcommand that can print JSON.
func (s *shared) outputFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringVarP(&s.output, "output", "o", "text", "output format: text or json")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if s.output != "text" && s.output != "json" {
			return fmt.Errorf("unknown output format %q: use text or json", s.output)
		}
		return nil
	}
	return cmd
}

// print writes v as JSON if that was requested, and otherwise calls text.
func (s *shared) print(w io.Writer, v any, text func(io.Writer)) error {
	if s.output != "json" {
		text(w)
		return nil
	}
	compact, err := json.Marshal(v)
	if err != nil {
		return err
	}
	// The encoder leaves C1 controls and bidirectional overrides in names as they are.
	var indented bytes.Buffer
	if err := json.Indent(&indented, []byte(audit.Printable(string(compact))), "", "  "); err != nil {
		return err
	}
	_, err = fmt.Fprintln(w, &indented)
	return err
}
