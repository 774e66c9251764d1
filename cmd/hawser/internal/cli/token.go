package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func tokenCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "token", Short: "Create and revoke the tokens of the remote admin API",
		Long: "A token lets `hawser --server URL` and the CSI driver use the nodes that set listen.api. For the token\n" +
			"that admits a new node, see `hawser cluster token`.",
		Example: "  hawser token create alice --role admin --ttl 90d\n  hawser token list\n  hawser token revoke alice",
	}
	list := &cobra.Command{Use: "list", Short: "List the tokens, without their secrets", Args: cobra.NoArgs, Example: "  hawser token list"}
	revoke := &cobra.Command{
		Use: "revoke NAME", Short: "Revoke a token on all nodes", Args: cobra.ExactArgs(1), SuggestFor: []string{"remove", "delete"},
		Long:    "Revoke a token. Requests that are already running finish, and so do the jobs that it has started.",
		Example: "  hawser token revoke alice",
	}
	cmd.AddCommand(
		tokenCreate(),
		report(list, shortTimeout, func(ctx context.Context, c *call) ([]api.APIToken, error) { return c.APITokens(ctx) }, asTable(tokenRows)),
		action(revoke, shortTimeout, func(ctx context.Context, c *call) error {
			return c.announce(c.RevokeAPIToken(ctx, c.args[0]), "revoked the token %s", c.args[0])
		}),
	)
	return withSocket(cmd)
}

func tokenCreate() *cobra.Command {
	var req api.APITokenRequest
	cmd := &cobra.Command{
		Use: "create NAME", Short: "Create a token and print its secret", Args: cobra.ExactArgs(1),
		Long: "Create a token and print its secret, which cannot be shown again. The audit log records NAME with\n" +
			"each change that the token makes. This command works only on a node.\n\n" +
			"The role tree can delete all data below its paths. Of the paths themselves, it can change only the\n" +
			"--each-child quota. Its `quota list` and `rm list` show only those paths, and it can neither see nor undo\n" +
			"automatic deletions, or what was removed from an earlier directory of the same path. Of a file with a hard\n" +
			"link elsewhere, it can move or remove only the name in its tree.\n" +
			"The role csi cannot change a quota on its path, but can use up the volume's snapshots.\n" +
			"The role read-only cannot run `check`, `find`, `audit --files` or `support-bundle`.",
		Example: "  hawser token create dashboard\n  hawser token create accounts --role tree --path /main/home\n  hawser token create kubernetes --role csi --path /main/claims",
	}
	cmd.Flags().StringVar((*string)(&req.Role), "role", string(api.RoleReadOnly), "read-only, admin, tree or csi")
	cmd.Flags().StringArrayVar(&req.Paths, "path", nil, "for the roles tree and csi: the `DIRECTORY` to which the token is limited; can be repeated")
	cmd.Flags().DurationVar(&req.TTL, "ttl", 0, "how long the token is valid (default: until it is revoked)")
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) (api.APIToken, error) {
		req.Name = c.args[0]
		return c.CreateAPIToken(ctx, req)
	}, func(w io.Writer, t api.APIToken) { fmt.Fprintln(w, t.Secret) })
}

func tokenRows(t io.Writer, tokens []api.APIToken) {
	fmt.Fprintln(t, "NAME\tROLE\tCREATED\tEXPIRES\tPATHS")
	for _, x := range tokens {
		expires := "never"
		if !x.Expires.IsZero() {
			expires = x.Expires.Format(time.RFC3339)
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\n", x.Name, x.Role, x.Created.Format(time.RFC3339), expires, cmp.Or(strings.Join(x.Paths, " "), "-"))
	}
}
