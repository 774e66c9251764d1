package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
)

func poolCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "pool", Short: "List, configure and recover pools, which divide the volumes among the nodes",
		Long: "Only the nodes of a pool replicate and serve its volumes. node.pool puts a node in a pool, and a pool\n" +
			"exists while it has a node. Nodes without that setting are in the pool named default.",
		Example: "  hawser pool list\n  hawser pool set training --dns training.nfs.example.com",
	}
	cmd.AddCommand(poolList(), poolSet(), poolRecover())
	return withSocket(cmd)
}

func poolList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the pools with their nodes, volumes and load", Args: cobra.NoArgs, Example: "  hawser pool list"}
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) ([]api.Pool, error) {
		st, err := memberStatus(ctx, c)
		return append([]api.Pool{}, st.Pools...), err // never null in JSON
	}, asListing(listing.Pools))
}

func poolSet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set POOL", Short: "Set the DNS name by which clients are referred to a pool", Args: cobra.ExactArgs(1),
		Long: "Kerberos and TLS mounts need a name to verify the server, so their referrals need one too. The name\n" +
			"must resolve to the pool's floating addresses, and be in its nodes' keytabs and certificates.",
		Example: "  hawser pool set training --dns training.nfs.example.com\n  hawser pool set training --dns none",
	}
	dns := cmd.Flags().String("dns", "", "the pool's DNS `name`, or none (required)")
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) (api.PoolRequest, error) {
		req := api.PoolRequest{Name: c.args[0], DNSName: *dns}
		switch *dns {
		case "":
			return req, usageError(cmd, errors.New("missing flag --dns NAME"))
		case api.NoDNSName:
			req.DNSName = ""
		}
		return req, c.SetPool(ctx, req)
	}, func(w io.Writer, req api.PoolRequest) {
		fmt.Fprintf(w, "pool %s: dns=%s\n", req.Name, cmp.Or(req.DNSName, api.NoDNSName))
	})
}

// poolColumn returns the heading and the cells of a table's column POOL, each with a leading
// tab. They are empty if every row is in the default pool.
func poolColumn[T any](rows []T, poolOf func(T) string) (heading string, cell func(T) string) {
	if !slices.ContainsFunc(rows, func(row T) bool { return poolOf(row) != "" }) {
		return "", func(T) string { return "" }
	}
	return "\tPOOL", func(row T) string { return "\t" + registry.PoolTitle(poolOf(row)) }
}

// withoutJunctions returns the path by which lists name a file, which starts with its own volume.
func withoutJunctions(ctx context.Context, c *api.Client, name string) string {
	if resolved, err := c.ResolvePath(ctx, name); err == nil {
		return resolved.Exact()
	}
	return name
}
