package cli

import (
	"cmp"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// addServerFlags adds the flags that select the remote admin API.
func addServerFlags(flags *pflag.FlagSet) {
	flags.String("server", "", "use the remote admin API at this `URL`; separate several with commas (or $HAWSER_SERVER)")
	flags.String("server-token-file", "", "`FILE` with the API token for --server (or $HAWSER_SERVER_TOKEN_FILE)")
	flags.String("server-ca", "", "`FILE` with the CA of --server, if the system does not trust it (or $HAWSER_SERVER_CA)")
}

// serverURLs returns the remote servers that a command is to use, or "". A flag that selects a
// local node overrides the environment.
func serverURLs(cmd *cobra.Command) string {
	if urls := flagText(cmd, "server"); urls != "" || flagText(cmd, "socket") != "" || flagText(cmd, "config") != "" {
		return urls
	}
	return os.Getenv("HAWSER_SERVER")
}

// dialServer returns a client of the remote admin API.
func dialServer(cmd *cobra.Command) (*api.Client, error) {
	c := api.ServerConfig{
		URLs:      serverURLs(cmd),
		TokenFile: cmp.Or(flagText(cmd, "server-token-file"), os.Getenv("HAWSER_SERVER_TOKEN_FILE")),
		CAFile:    cmp.Or(flagText(cmd, "server-ca"), os.Getenv("HAWSER_SERVER_CA")),
	}
	if c.TokenFile == "" {
		return nil, errors.New("a remote server needs a token: save the output of `hawser token create`, and pass it with --server-token-file")
	}
	return api.DialServer(c)
}

// dialNode returns a client of the node that the flags, the environment or the configuration name.
func dialNode(cmd *cobra.Command) (*api.Client, error) {
	switch socket, remote := flagText(cmd, "socket"), serverURLs(cmd) != ""; {
	case remote && socket != "":
		return nil, errors.New("--server and --socket cannot be combined: choose one")
	case remote:
		return dialServer(cmd)
	case socket != "":
		return api.Dial(socket), nil
	}
	c, err := configOf(cmd).loadForClient()
	if _, tolerant := cmd.Annotations[toleratesInvalidConfig]; err != nil && tolerant {
		if socket := configOf(cmd).likelySocket(); socket != "" {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: invalid configuration:\n%v\n", err)
			return api.Dial(socket), nil
		}
	}
	return api.Dial(c.Listen.Admin), err
}

// toleratesInvalidConfig annotates a command that reports on a running server, which a mistake in its
// file does not affect. A command that changes something must not guess which server is meant.
const toleratesInvalidConfig = "tolerates-invalid-config"

// refuseServer fails if --server is given to a command that works on this machine's files.
func refuseServer(cmd *cobra.Command) error {
	if flagText(cmd, "server") != "" {
		return fmt.Errorf("`%s` works on this machine's files, so it cannot use --server: run it on the node", cmd.CommandPath())
	}
	return nil
}
