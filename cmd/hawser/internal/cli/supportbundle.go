package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/bundle"
)

// A bundleReport is the JSON output of `hawser support-bundle`.
type bundleReport struct {
	File string `json:"file"`
	bundle.Summary
}

func supportBundleCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "support-bundle [FILE]", Short: "Write an archive for a fault report", Args: cobra.MaximumNArgs(1),
		Long: "Write the versions, settings, health, events, recent logs, metrics and profiles of all nodes to a new\n" +
			"compressed tar file, by default hawser-support-TIME.tar.gz. It holds no key, token, credential or file\n" +
			"content, but it does hold paths, names and addresses: those of files, volumes, buckets, nodes, clients,\n" +
			"users, principals, tokens and keys. It also has the exports, remotes and lifecycle rules.\n\n" +
			"It omits the environment, the audit and access logs, the arguments of administrative requests and the\n" +
			"hooks' output. A password that is part of a name is not recognized. Everything except the .pprof files\n" +
			"is text, and summary.json says what is missing. A log from `kubectl logs --previous` is not filtered.\n\n" +
			"The command needs no quorum, and names the nodes that do not answer. If this node's server does not\n" +
			"answer either, it takes the settings, the saved events and the journal from this machine.\n\n" +
			"With --server, it needs a token with the role admin, and a quorum.",
		Example:     "  hawser support-bundle\n  hawser support-bundle /tmp/fault.tar.gz --node n1,n2",
		Annotations: map[string]string{toleratesInvalidConfig: ""},
	}
	var o bundle.Options
	cmd.Flags().StringSliceVar(&o.Nodes, "node", nil, "take the logs, settings, metrics and profiles of only these `NODES` (default: all)")
	cmd.Flags().DurationVar(&o.Timeout, "timeout", 15*time.Second, "how long to wait for each answer")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if o.Timeout < time.Second {
			return usageError(cmd, errors.New("--timeout must be at least 1s"))
		}
		err := findBundleSources(cmd, &o)
		if err != nil {
			return err
		}
		created := time.Now()
		report := bundleReport{File: bundle.Name(created) + ".tar.gz"}
		if len(args) > 0 {
			report.File = args[0]
		}
		report.Summary, err = writeBundle(cmd.Context(), report.File, created, o)
		if err != nil {
			return err
		}
		for _, gap := range report.Gaps {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning:", oneLine(gap.String()))
		}
		return printResult(cmd, report, func(w io.Writer) {
			fmt.Fprintf(w, "Wrote %s. It holds no secret and no file content, but it does hold paths, names and addresses.\n",
				quoteUnprintable(report.File))
		})
	}
	return cleanUpOnHangup(withJSON(withSocket(cmd)))
}

// findBundleSources sets the server and the local node that the flags, the environment or the configuration name.
func findBundleSources(cmd *cobra.Command, o *bundle.Options) error {
	o.Version = cmd.Root().Version
	client, err := dialNode(cmd)
	if err == nil {
		o.Server = &client.Endpoints
	}
	if serverURLs(cmd) != "" || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return err
	}
	source, local := configOf(cmd), &bundle.Local{}
	local.Config, local.Err = source.load()
	switch socket := flagText(cmd, "socket"); {
	case local.Err != nil:
		// The socket is in node.data by default.
		local.Config.Node.Data = filepath.Dir(cmp.Or(socket, source.likelySocket(), filepath.Join(local.Config.Node.Data, "admin.sock")))
	case socket != "" && socket != local.Config.Listen.Admin:
		return nil // the configuration is that of another node
	}
	o.Local = local
	return nil
}

// writeBundle writes an archive to a new file that only its owner can read. It leaves no file behind after an error.
func writeBundle(ctx context.Context, name string, created time.Time, o bundle.Options) (bundle.Summary, error) {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return bundle.Summary{}, fmt.Errorf("%s already exists: give the name of a new file", quoteUnprintable(name))
	}
	if err != nil {
		return bundle.Summary{}, fmt.Errorf("failed to create the archive: %w", err)
	}
	summary, err := bundle.Write(ctx, file, created, o)
	err = cmp.Or(err, file.Close())
	if err != nil {
		return summary, errors.Join(err, os.Remove(name))
	}
	return summary, nil
}
