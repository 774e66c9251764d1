package cli

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
)

func (s *shared) address() *cobra.Command {
	cmd := &cobra.Command{
		Use: "address", Short: "Manage floating IP addresses",
		Long: "One node at a time serves a floating address. When that node fails, stops or is drained, the address\n" +
			"fails over to another node, with its clients' open files and locks. Clients should mount floating\n" +
			"addresses.",
	}
	client := s.admin(cmd)
	// verb builds a subcommand that makes one request and prints a confirmation.
	verb := func(use, short string, args cobra.PositionalArgs, do func(context.Context, *api.Client, []string) (string, error)) *cobra.Command {
		return &cobra.Command{Use: use, Short: short, Args: args, RunE: func(cmd *cobra.Command, args []string) error {
			return with(cmd.Context(), time.Minute, client, func(ctx context.Context, c *api.Client) error {
				said, err := do(ctx, c, args)
				if err == nil {
					fmt.Fprintln(cmd.OutOrStdout(), said)
				}
				return err
			})
		}}
	}
	var added api.AddressRequest
	add := verb("add ADDRESS/PREFIX", "Add a floating address: an unused IP address in the clients' subnet", cobra.ExactArgs(1),
		func(ctx context.Context, c *api.Client, args []string) (string, error) {
			added.Address = args[0]
			return "Added address " + args[0] + ". `hawser address list` shows which node serves it.", c.AddAddress(ctx, added)
		})
	add.PreRunE = func(_ *cobra.Command, args []string) error {
		text := args[0]
		if added.Group != "" {
			text += "@" + added.Group
		}
		_, err := conf.ParseFloating(text)
		return err
	}
	add.Flags().StringVar(&added.Group, "group", "", "address group; each group is balanced across the nodes")
	add.Flags().StringVar(&added.Home, "home", "", "preferred node; the address returns to it if addresses.failback is auto")
	add.Flags().BoolVar(&added.Force, "force", false, "add the address even if a host answers for it, as a router with proxy ARP does")
	list := &cobra.Command{
		Use: "list", Short: "List the floating addresses", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return with(cmd.Context(), 30*time.Second, client, func(ctx context.Context, c *api.Client) error {
				all, err := c.Addresses(ctx)
				if err != nil {
					return err
				}
				return s.print(cmd.OutOrStdout(), all, func(w io.Writer) { writeAddresses(w, all) })
			})
		},
	}
	cmd.AddCommand(add, s.outputFlag(list), s.addressRebalance(client),
		verb("move ADDRESS [NODE]", "Move an address to NODE, or to the node with the fewest addresses", cobra.RangeArgs(1, 2),
			func(ctx context.Context, c *api.Client, args []string) (string, error) {
				req := api.AddressRequest{Address: args[0]}
				if len(args) > 1 {
					req.Node = args[1]
				}
				return "The address " + args[0] + " has moved.", c.MoveAddress(ctx, req)
			}),
		verb("remove ADDRESS", "Remove an address; clients that still mount it will hang", cobra.ExactArgs(1),
			func(ctx context.Context, c *api.Client, args []string) (string, error) {
				all, err := c.Addresses(ctx)
				if err != nil {
					return "", err
				}
				warnMounted(cmd.ErrOrStderr(), all, args[0])
				return "Removed address " + args[0] + ".", c.RemoveAddress(ctx, api.AddressRequest{Address: args[0]})
			}),
		verb("drain NODE", "Move all addresses off a node until it is undrained", cobra.ExactArgs(1),
			func(ctx context.Context, c *api.Client, args []string) (string, error) {
				return "Node " + args[0] + " is handing off its addresses and gets none until `hawser address undrain " + args[0] + "`.",
					c.Drain(ctx, api.DrainRequest{Node: args[0], Drain: true})
			}),
		verb("undrain NODE", "Allow addresses on a node again; they move back only if addresses.failback is auto", cobra.ExactArgs(1),
			func(ctx context.Context, c *api.Client, args []string) (string, error) {
				return "Node " + args[0] + " can serve addresses again.", c.Drain(ctx, api.DrainRequest{Node: args[0]})
			}),
	)
	return cmd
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

func writeAddresses(w io.Writer, list []member.IdentityStatus) {
	t := newTable(w)
	tabulate(t, list)
	t.flush()
}

// tabulate writes a table of the floating addresses in list.
func tabulate(w io.Writer, list []member.IdentityStatus) {
	fmt.Fprintln(w, "ADDRESS\tGROUP\tNODE\tSTATE\tSINCE\tHOME\tCLIENTS")
	for _, i := range list {
		if i.Address == "" {
			continue
		}
		node := string(i.Node)
		if node == "" {
			node = "none"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%d\n", i.Address, i.Group, node, i.State, humanize.Time(i.Since), i.Home, i.Clients)
	}
}
