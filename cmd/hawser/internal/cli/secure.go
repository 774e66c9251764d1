package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/health"
)

const openClusterNotice = "notice: " + health.OpenClusterNotice

func (s *shared) clusterSecure(client func() (*api.Client, error), limit *time.Duration) *cobra.Command {
	return s.outputFlag(&cobra.Command{
		Use: "secure", Short: "Require mutual TLS between the nodes of a running cluster", Args: cobra.NoArgs,
		Long: "Create the cluster's CA and move all peer traffic to mutual TLS. Every node must be up. Clients keep\n" +
			"working, and exports do not change. If the command is interrupted, run it again. It cannot be undone.",
		Example: "  hawser cluster secure",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return with(cmd.Context(), *limit, client, func(ctx context.Context, c *api.Client) error {
				certs, err := c.Secure(ctx)
				if err != nil {
					return err
				}
				return s.print(cmd.OutOrStdout(), certs, func(w io.Writer) {
					writeCerts(w, certs)
					fmt.Fprintln(w, "\nAll peer traffic uses mutual TLS. New nodes need a token from `hawser cluster token`.\nExports have not changed: review them with `hawser export list`.")
				})
			})
		},
	})
}

func (s *shared) clusterToken(client func() (*api.Client, error), limit *time.Duration) *cobra.Command {
	var req api.TokenRequest
	cmd := &cobra.Command{
		Use: "token", Short: "Print a token that lets nodes join a secure cluster", Args: cobra.NoArgs,
		Long:    "Print a token for `hawser cluster join`. Keep it secret: it admits any number of nodes until it expires\nor a node is removed.",
		Example: "  hawser cluster token --ttl 10m",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return with(cmd.Context(), *limit, client, func(ctx context.Context, c *api.Client) error {
				t, err := c.Token(ctx, req)
				if err != nil {
					return err
				}
				return s.print(cmd.OutOrStdout(), t, func(w io.Writer) { fmt.Fprintln(w, t.Token) })
			})
		},
	}
	cmd.Flags().DurationVar(&req.TTL, "ttl", time.Hour, "how long the token is valid, at most 30 days")
	cmd.Flags().BoolVar(&req.RevokeOthers, "revoke-others", false, "revoke all earlier tokens")
	return s.outputFlag(cmd)
}

func (s *shared) cert() *cobra.Command {
	cmd := &cobra.Command{
		Use: "cert", Short: "Show and renew the nodes' certificates",
		Long:    "Nodes of a secure cluster renew their certificates at every start, and 30 days before they expire.",
		Example: "  hawser cert status\n  hawser cert renew",
	}
	client := s.admin(cmd)
	add := func(name, short string, call func(context.Context, *api.Client) ([]member.CertStatus, error)) {
		sub := adminVerb(name, short, "", cobra.NoArgs, client, func(ctx context.Context, c *api.Client, w io.Writer, _ []string) error {
			certs, err := call(ctx, c)
			if err != nil {
				return err
			}
			return s.print(w, certs, func(w io.Writer) { writeCerts(w, certs) })
		})
		sub.Example = "  hawser cert " + name
		cmd.AddCommand(s.outputFlag(sub))
	}
	add("status", "Show the certificate of every node", func(ctx context.Context, c *api.Client) ([]member.CertStatus, error) { return c.Certificates(ctx) })
	add("renew", "Renew the certificate of every reachable node now", func(ctx context.Context, c *api.Client) ([]member.CertStatus, error) { return c.RenewCertificates(ctx) })
	return cmd
}

func writeCerts(w io.Writer, certs []member.CertStatus) {
	t := newTable(w)
	fmt.Fprintln(t, "NODE\tTLS\tEXPIRES\tSERIAL")
	for _, c := range certs {
		switch {
		case c.Error != "":
			fmt.Fprintf(t, "%s\t?\t?\t%s\n", c.Node, c.Error)
		case c.Serial == "":
			fmt.Fprintf(t, "%s\t%s\t-\t-\n", c.Node, c.TLS)
		default:
			fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", c.Node, c.TLS, c.Expires.Format(time.RFC3339), c.Serial)
		}
	}
	t.flush()
}
