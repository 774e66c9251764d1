package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/parse"
)

const exportHelp = `Control which clients may use which directories. PATH is /, /VOLUME or /VOLUME/DIRECTORY.
A rule is CLIENT(OPTIONS), as in exports(5). A change applies on every node when the command returns.
The innermost export that matches a client applies: an inner export does not exclude an outer one's clients.
But a volume in a junction admits only the clients of its own exports, unless it inherits.

Clients, in order of precedence:
  192.0.2.7, 2001:db8::7, gpu1.example.com    one host
  192.0.2.0/24, 192.0.2.0/255.255.255.0       a network
  *.example.com, gpu[0-9]?.example.com        host names
  @trainers                                   a netgroup
  *                                           every host

Options, with the default first:
  ro, rw                             refuse or allow changes
  root_squash, no_root_squash        map root to the anonymous user, or not
  no_all_squash, all_squash          keep other users' ids, or map them too
  anonuid=65534, anongid=65534       the anonymous user
  secure, insecure                   require a source port below 1024, or not
  rdma, no_rdma                      admit RDMA, or refuse it; by default it needs Kerberos or insecure
  no_pnfs, pnfs                      serve large files through the mounted node, or through all
  audit=changes, audit=access        log changes, or also reads and refusals; see hawser audit
  sec=sys:krb5:krb5i:krb5p:none      allowed security flavors
  xprtsec=none:tls:mtls              allowed transport security
  secure_locks, insecure_locks       apply sec= and xprtsec= to NFSv3 locks, or not
  no_self_service, self_service      give users the unlisted directory .hawser, or not
  max_bandwidth=SIZE, max_ops=N      limits per second, client and node; unlimited by default
  max_user_bandwidth=SIZE            limits per second, user and node; unlimited by default
  max_user_ops=N
  total_bandwidth=SIZE, total_ops=N  limits per second for the rule's clients and a pool's nodes together
  total_user_bandwidth=SIZE          the same for each user
  total_user_ops=N
  limit_users=UID:UID                apply the limits for users only to these
  fallback                           try this rule only after the export's other rules

Other options of exports(5), such as sync and fsid=, are accepted and have no effect.
Clients therefore mount the full path despite fsid=0.

PATH must exist and contain no symbolic link. Each node resolves host names and netgroups every minute,
and a name that has never resolved matches nobody. A host whose name leaves DNS gets the stricter of its
old rule and the next one that matches. If neither is stricter, its programs wait.

audit= also covers the exports and Kubernetes claims inside the export, unless their rule has audit=none.
An export with audit= grants no write delegations.`

func exportCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "export", Short: "Control which clients may use which directories", Long: exportHelp,
		Example: "  hawser export add /main '192.0.2.0/24(rw)'\n  hawser export list",
	}
	cmd.AddCommand(exportList(), exportApply(), exportInherit(), exportCheck())
	cmd.AddCommand(exportChange(api.ExportAdd, exportArgs, &cobra.Command{
		Use: "add PATH CLIENT(OPTIONS)...", Short: "Export a directory, or add clients to its export", Args: cobra.MinimumNArgs(2),
		Example: "  hawser export add /main '192.0.2.0/24(rw)' '*.example.com(ro)'",
	}))
	cmd.AddCommand(exportChange(api.ExportSet, exportArgs, &cobra.Command{
		Use: "set PATH CLIENT(OPTIONS)...", Short: "Export a directory to exactly these clients", Args: cobra.MinimumNArgs(2),
		Example: "  hawser export set /main/data '@trainers(ro,max_bandwidth=500MiB)'",
	}))
	cmd.AddCommand(exportChange(api.ExportRemove, exportArgs, &cobra.Command{
		Use: "remove PATH [CLIENT...]", Short: "Remove an export, or some of its clients", Args: cobra.MinimumNArgs(1),
		Example: "  hawser export remove /main/data\n  hawser export remove /main 192.0.2.0/24",
	}))
	return cmd
}

func exportArgs(args []string) (api.ExportRequest, error) {
	return api.ExportRequest{Exports: []api.Export{{FilePath: api.NewFilePath(args[0]), Clients: args[1:]}}}, nil
}

func exportInherit() *cobra.Command {
	return exportChange(api.ExportAdd, func(args []string) (api.ExportRequest, error) {
		inherits, err := parse.Bool(args[1])
		if err != nil {
			err = fmt.Errorf("%q %w", args[1], err)
		}
		return api.ExportRequest{Exports: []api.Export{}, Inherit: map[string]bool{strings.Trim(args[0], "/"): inherits}}, err
	}, &cobra.Command{
		Use: "inherit VOLUME true|false", Short: "Choose whether a volume admits the clients around its junction", Args: cobra.ExactArgs(2),
		Long: "A volume that inherits admits the clients of the exports around its junction, besides those of its own.\n" +
			"It ceases to with `export set` of its root, and with its first export, unless `export add` gives\n" +
			"that to a volume with files. Removing an export never lets a volume inherit.",
		Example: "  hawser export inherit laion true",
	})
}

func exportApply() *cobra.Command {
	cmd := &cobra.Command{
		Use: "apply", Short: "Replace all exports with those in a file", Args: cobra.NoArgs,
		Long: "Replace all exports with those in a file. If the file has an error, nothing changes.\n" +
			"It has the format of /etc/exports, or is YAML:\n\n" +
			"  exports:\n    - path: /main\n      clients: [\"192.0.2.0/24(rw)\", \"*(ro)\"]",
		Example: "  hawser export apply -f /etc/exports --dry-run\n  hawser export apply -f exports.yaml",
	}
	file := cmd.Flags().StringP("file", "f", "", "the exports file, or - for standard input (required)")
	return exportChange(api.ExportApply, func([]string) (req api.ExportRequest, err error) {
		if *file == "" {
			return req, usageError(cmd, errors.New("missing flag -f FILE"))
		}
		req.Exports, err = readInput(cmd, *file, readExports)
		return req, err
	}, cmd)
}

func readExports(name string, r io.Reader) ([]api.Export, error) {
	data, err := io.ReadAll(io.LimitReader(r, exports.MaxFile+1))
	if err != nil {
		return nil, err
	}
	entries, err := exports.ParseFile(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	list := make([]api.Export, len(entries))
	for i, e := range entries {
		list[i] = api.Export{FilePath: api.NewFilePath(e.Path), Clients: exports.Texts(e.Rules), Line: e.Line}
	}
	return list, nil
}

// exportChange makes cmd send the request that input returns, with an action.
func exportChange(action api.ExportAction, input func(args []string) (api.ExportRequest, error), cmd *cobra.Command) *cobra.Command {
	dryRun := cmd.Flags().Bool("dry-run", false, "show the changes without making them")
	return report(cmd, noTimeout, func(ctx context.Context, c *call) (api.ExportChange, error) {
		req, err := input(c.args)
		if err != nil {
			return api.ExportChange{}, err
		}
		// An unreachable node costs health.takeover_after, which is at most a minute.
		ctx, cancel := context.WithTimeout(ctx, 90*time.Second)
		defer cancel()
		req.Action, req.DryRun = action, *dryRun
		return c.ChangeExports(ctx, req)
	}, writeExportChange)
}

func exportLine(e api.Export) string {
	return exports.QuotePath(e.Exact()) + " " + strings.Join(e.Clients, " ")
}

func writeExportChange(w io.Writer, c api.ExportChange) {
	for _, e := range c.Removed {
		fmt.Fprintln(w, "-", exportLine(e))
	}
	for _, e := range c.Added {
		fmt.Fprintln(w, "+", exportLine(e))
	}
	for _, volume := range slices.Sorted(maps.Keys(c.Inherit)) {
		fmt.Fprintf(w, "~ volume %s: inherit=%t\n", volume, c.Inherit[volume])
	}
	writeEach(w, "notice:", c.Notices)
	for _, node := range c.Unconfirmed {
		fmt.Fprintf(w, "notice: node %s did not respond; it serves no client until it has the change\n", node)
	}
	if len(c.Removed)+len(c.Added)+len(c.Inherit) == 0 {
		fmt.Fprintln(w, "no changes")
	} else if c.DryRun {
		fmt.Fprintln(w, "dry run: nothing was changed")
	}
}

func exportList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List the exports in the format of /etc/exports", Args: cobra.NoArgs,
		Example: "  hawser export list",
	}
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) ([]api.Export, error) { return c.Exports(ctx) }, writeExports)
}

func writeExports(w io.Writer, list []api.Export) {
	if len(list) == 0 {
		fmt.Fprintln(w, "# nothing is exported")
	}
	for _, e := range list {
		line := exportLine(e)
		if e.Problem != "" {
			line += " # " + strings.Join(strings.Fields(e.Problem), " ")
		}
		fmt.Fprintln(w, line)
		if e.Notice != "" {
			fmt.Fprintln(w, "  # notice:", oneLine(e.Notice))
		}
	}
}

func exportCheck() *cobra.Command {
	cmd := &cobra.Command{
		Use: "check CLIENT PATH", Short: "Explain whether a client may use a path", Args: cobra.ExactArgs(2),
		Long: "Show which export and rule apply to a client, given by address or host name. This node looks\n" +
			"up the names. The exit status is 0 only if every address of the client is allowed.",
		Example: "  hawser export check 192.0.2.7 /main/data",
	}
	return withJSON(action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		list, err := c.CheckExport(ctx, c.args[0], c.args[1])
		if err == nil {
			err = printResult(cmd, list, func(w io.Writer) { writeExportDecisions(w, list) })
		}
		if i := slices.IndexFunc(list, func(d api.ExportDecision) bool { return !d.Allowed }); err == nil && i >= 0 {
			return fmt.Errorf("%s has no access to %s", list[i].Address, bytename.Path(c.args[1]))
		}
		return err
	}))
}

func writeExportDecisions(w io.Writer, list []api.ExportDecision) {
	for _, d := range list {
		switch {
		case d.Allowed:
			fmt.Fprintf(w, "%s: allowed with %s\n", d.Address, d.Options)
		case d.Undecided:
			fmt.Fprintf(w, "%s: undecided; its requests wait until the name lookup succeeds\n", d.Address)
		default:
			fmt.Fprintf(w, "%s: denied\n", d.Address)
		}
		writeEach(w, " ", d.Steps)
		if d.Notice != "" {
			fmt.Fprintln(w, "notice:", oneLine(d.Notice))
		}
	}
	if len(list) > 0 && len(list[0].Mount) > 0 {
		sources := make([]string, len(list[0].Mount))
		for i, source := range list[0].Mount {
			sources[i] = bytename.Path(source).String()
		}
		fmt.Fprintf(w, "pool %s serves the path; NFSv3 clients must mount %s\n", list[0].Pool, strings.Join(sources, " or "))
	}
}
