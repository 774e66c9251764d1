package cli

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/conf"
)

func addressCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "address", Short: "Manage floating IP addresses",
		Long: "One node at a time serves a floating address. When that node fails, stops or is drained, the address\n" +
			"fails over to another node, with its clients' open files and locks. Clients should mount floating\n" +
			"addresses.",
	}
	cmd.AddCommand(addressAdd(), addressList(), addressRebalance(), addressMove(), addressRemove(), addressDrain(), addressUndrain())
	return withSocket(cmd)
}

func addressAdd() *cobra.Command {
	cmd := &cobra.Command{Use: "add ADDRESS/PREFIX", Short: "Add a floating address: an unused IP address in the clients' subnet", Args: cobra.ExactArgs(1)}
	var req api.AddressRequest
	cmd.Flags().StringVar(&req.Group, "group", "", "address group; each group is balanced across the nodes")
	cmd.Flags().StringVar(&req.Home, "home", "", "preferred node; the address returns to it unless failback is manual")
	cmd.Flags().StringVar(&req.Pool, "pool", "", "the pool whose nodes serve the address (default: that of --home, or the only one)")
	cmd.Flags().BoolVar(&req.Force, "force", false, "add the address even if a host answers for it, as a router with proxy ARP does")
	return action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		req.Address = c.args[0]
		text := req.Address
		if req.Group != "" {
			text += "@" + req.Group
		}
		if _, err := conf.ParseFloating(text); err != nil {
			return err
		}
		if refusal := c.AddAddress(ctx, req); refusal != nil {
			return c.announce(checkRepeatedAddress(ctx, c.Client, req, refusal), "Address %s already exists. Nothing was changed.", req.Address)
		}
		return c.announce(nil, "Added address %s. `hawser address list` shows which node serves it.", req.Address)
	})
}

func addressList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the floating addresses", Args: cobra.NoArgs}
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) ([]member.IdentityStatus, error) { return c.Addresses(ctx) }, asListing(listing.Addresses))
}

func addressMove() *cobra.Command {
	cmd := &cobra.Command{Use: "move ADDRESS [NODE]", Short: "Move an address to NODE, or to the node with the fewest addresses", Args: cobra.RangeArgs(1, 2)}
	return action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		return c.announce(c.MoveAddress(ctx, api.AddressRequest{Address: c.args[0], Node: c.optionalArg(1)}), "The address %s has moved.", c.args[0])
	})
}

func addressRemove() *cobra.Command {
	cmd := &cobra.Command{Use: "remove ADDRESS", Short: "Remove an address; clients that still mount it will hang", Args: cobra.ExactArgs(1)}
	action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		all, err := c.Addresses(ctx)
		if err != nil {
			return err
		}
		if !asksUser(cmd) {
			warnMounted(c.errOut, all, c.args[0])
		}
		return c.announce(c.RemoveAddress(ctx, api.AddressRequest{Address: c.args[0]}), "Removed address %s.", c.args[0])
	})
	return askOnTerminal(cmd, func(ctx context.Context, c *call) []string {
		all, _ := c.Addresses(ctx) // the command itself reports a failure
		warnMounted(c.errOut, all, c.args[0])
		return []string{fmt.Sprintf("adding %s again does not bring back its clients' locks and open files", c.args[0])}
	})
}

func addressDrain() *cobra.Command {
	cmd := &cobra.Command{Use: "drain NODE", Short: "Move all addresses off a node until it is undrained", Args: cobra.ExactArgs(1)}
	return action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		err := c.Drain(ctx, api.DrainRequest{Node: c.args[0], Drain: true})
		return c.announce(err, "Node %s is handing off its addresses and gets none until `hawser address undrain %[1]s`.", c.args[0])
	})
}

func addressUndrain() *cobra.Command {
	cmd := &cobra.Command{Use: "undrain NODE", Short: "Allow addresses on a node again; they move back unless failback is manual", Args: cobra.ExactArgs(1)}
	return action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		return c.announce(c.Drain(ctx, api.DrainRequest{Node: c.args[0]}), "Node %s can serve addresses again.", c.args[0])
	})
}

// warnMounted warns if clients use an address, which is written with or without its prefix length.
func warnMounted(w io.Writer, all []member.IdentityStatus, address string) {
	address, _, _ = strings.Cut(address, "/")
	addr, err := netip.ParseAddr(address)
	if err != nil {
		return // the server reports the error
	}
	for _, i := range all {
		if p, err := netip.ParsePrefix(i.Address); err == nil && p.Addr() == addr && i.Clients+i.Connections > 0 {
			fmt.Fprintf(w, "warning: %s is still mounted (%s, %s). Those clients lose their locks, and their mounts hang until they are unmounted.\n",
				addr, english.Plural(i.Clients, "NFSv4 client", ""), english.Plural(i.Connections, "connection", ""))
		}
	}
}

func addressRebalance() *cobra.Command {
	var req api.SpreadRequest
	cmd := &cobra.Command{
		Use: "rebalance", Short: "Spread the addresses evenly now, without waiting for failback", Args: cobra.NoArgs,
		Long: "Return addresses to their home nodes, and spread the others evenly, within each group and in total.\n" +
			"It makes the fewest moves, gracefully and one at a time. If it is interrupted, run it again.",
		Example: "  hawser address rebalance --dry-run\n  hawser address rebalance",
	}
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "show the moves without making them")
	return report(cmd, 10*time.Minute, func(ctx context.Context, c *call) (api.Spread, error) { return c.SpreadAddresses(ctx, req) }, writeSpread)
}

func writeSpread(w io.Writer, s api.Spread) {
	verb := "Moved"
	if s.DryRun {
		verb = "Would move"
	}
	for _, m := range s.Moves {
		fmt.Fprintf(w, "%s %s from %s to %s (%s).\n", verb, m.Address, m.From, m.To, english.Plural(m.Clients, "client", ""))
	}
	if len(s.Moves) == 0 {
		fmt.Fprintln(w, "No address needs to move.")
	}
	for _, node := range s.Skipped {
		fmt.Fprintf(w, "notice: node %s gets no address, because it is drained, sick or not serving, or lacks the RDMA of its pool\n", node)
	}
}
