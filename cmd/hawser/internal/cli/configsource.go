package cli

import (
	"cmp"
	"errors"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hawserfs/hawser/conf"
)

// defaultConfig is the default path of a node's configuration file.
const defaultConfig = "/etc/hawser/hawser.yaml"

// A configSource locates the node's configuration.
type configSource struct {
	flag      string   // the value of --config
	overrides []string // the values of --set
}

func configOf(cmd *cobra.Command) configSource {
	source := configSource{flag: flagText(cmd, "config")}
	if f := cmd.Flag("set"); f != nil {
		source.overrides = f.Value.(pflag.SliceValue).GetSlice()
	}
	return source
}

// withOverrides adds --set to a command that loads the configuration.
func withOverrides(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringArray("set", nil, "override a setting of the file and the environment, as `KEY=VALUE`; can be repeated")
	return cmd
}

// file returns the configuration file to read, or "" if there is none.
func (s configSource) file() string {
	if named := cmp.Or(s.flag, os.Getenv("HAWSER_CONFIG")); named != "" {
		return named
	}
	if _, err := os.Stat(defaultConfig); err == nil {
		return defaultConfig
	}
	return ""
}

// flags returns the arguments that give another process the same configuration.
func (s configSource) flags() []string {
	flags := []string{"--config", s.file()}
	for _, o := range s.overrides {
		flags = append(flags, "--set="+o)
	}
	return flags
}

func (s configSource) load() (conf.Config, error) {
	c, _, err := s.loadFile(s.file())
	return c, err
}

// loadForClient is load for a command that listens nowhere, and so works whatever addresses the machine has now.
func (s configSource) loadForClient() (conf.Config, error) {
	c, err := s.load()
	return c, ignoreSubnets(err)
}

// ignoreSubnets returns an error of conf.Load, unless that concerns only this machine's addresses.
func ignoreSubnets(err error) error {
	if errors.Is(err, conf.ErrSubnet) {
		return nil
	}
	return err
}

// likelySocket returns the admin socket that an invalid configuration seems to name, or "".
func (s configSource) likelySocket() string {
	socket := conf.AdminSocket(s.file())
	if socket == "" && s.file() == defaultConfig {
		return conf.AdminSocket("")
	}
	return socket
}

// loadFile loads a file with the source's overrides.
func (s configSource) loadFile(file string) (conf.Config, conf.Sources, error) {
	if err := checkOverrides(s.overrides); err != nil {
		return conf.Config{}, nil, err
	}
	return conf.LoadWith(file, s.overrides)
}

// loadAll loads the configuration files of several nodes, or this node's if none is named.
func (s configSource) loadAll(files []string) (configs []conf.Config, _ error) {
	if len(files) == 0 {
		files = []string{s.file()}
	}
	for _, f := range files {
		c, err := conf.Load(f)
		if ignoreSubnets(err) != nil {
			return nil, err
		}
		configs = append(configs, c)
	}
	return configs, nil
}
