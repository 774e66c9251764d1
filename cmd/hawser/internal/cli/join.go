package cli

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/internal/pki"
	"github.com/hawserfs/hawser/internal/textfile"
)

// maxTokenFile bounds how many bytes of --token-file are read.
const maxTokenFile = 4096

var tokenPattern = regexp.MustCompile(`(?:` + pki.TokenPrefix + `|` + api.APITokenPrefix + `)[\w-]{40,}`)

// hideTokens removes tokens from an error that quotes a misplaced argument.
func hideTokens(err error) error {
	if err == nil || !tokenPattern.MatchString(err.Error()) {
		return err
	}
	return errors.New(tokenPattern.ReplaceAllString(err.Error(), "[token]"))
}

// joinCommand adds the token flags to cmd, and makes it pass join the request that they and
// its argument describe.
func joinCommand(cmd *cobra.Command, timeout time.Duration, join func(context.Context, *call, api.JoinRequest) error) *cobra.Command {
	cmd.Flags().String("token", "", "join token of a secure cluster; visible in the process list")
	cmd.Flags().String("token-file", "", "file with the join token, or - for standard input")
	cmd.MarkFlagsMutuallyExclusive("token", "token-file")
	return action(cmd, timeout, func(ctx context.Context, c *call) error {
		req, err := joinRequest(cmd, c.args[0])
		if err != nil {
			return err
		}
		return join(ctx, c, req)
	})
}

// joinRequest validates the address and reads the token.
func joinRequest(cmd *cobra.Command, text string) (req api.JoinRequest, err error) {
	if tokenPattern.MatchString(text) {
		return req, errors.New("ADDRESS is a token: give a member's peer address, and the token with --token")
	}
	if req.Address, err = parse.Address(text, parse.PeerPort); err != nil {
		return req, fmt.Errorf("invalid peer address %q: %w", text, err)
	}
	if !cmd.Flags().Changed("token") && !cmd.Flags().Changed("token-file") {
		return req, nil
	}
	req.Token = flagText(cmd, "token")
	if file := flagText(cmd, "token-file"); file != "" {
		token, err := readInput(cmd, file, readUpTo(maxTokenFile))
		if err != nil {
			return req, hideTokens(fmt.Errorf("failed to read --token-file: %w", err))
		}
		req.Token = textfile.Decode(token)
	}
	// An empty token is an error: it must not turn into an unauthenticated join.
	_, err = pki.ParseToken(req.Token)
	return req, err
}

func nodeReplace() *cobra.Command {
	cmd := &cobra.Command{
		Use: "replace ADDRESS", Short: "Join this node in the place of a dead node of the same name", Args: cobra.ExactArgs(1),
		Long: "Run it on the new node, which has an empty node.data and the dead node's name, with the peer address\n" +
			"of a member. The cluster removes the dead node and admits this one. It refuses if that node is up.\n\n" +
			"Disks of the dead node that this one lists in node.disks keep their data. Its other disks stay in\n" +
			"the cluster as missing. With --disks-gone they are removed and their data is\n" +
			"re-replicated at once, unless that would lose data. You can run the command again, in a secure\n" +
			"cluster with a new token.",
	}
	var req api.ReplaceRequest
	cmd.Flags().BoolVar(&req.DisksGone, "disks-gone", false, "remove the dead node's disks that this node lacks")
	cmd.Flags().BoolVar(&req.AllowUnmounted, "allow-unmounted", false, "use empty directories of node.disks even if they are on the root file system, or their devices are not mounted")
	return joinCommand(cmd, time.Minute, func(ctx context.Context, c *call, join api.JoinRequest) error {
		req.Address, req.Token = join.Address, join.Token
		done, err := c.ReplaceNode(ctx, req)
		if err != nil {
			return err
		}
		c.result = done
		fmt.Fprintln(c.out, "This node has replaced its predecessor. `hawser repair status` shows the progress of re-replication.")
		for _, id := range done.Removed {
			fmt.Fprintf(c.out, "Disk %d of the old node is removed.\n", id)
		}
		for _, kept := range done.Kept {
			fmt.Fprintf(c.out, "Disk %d of the old node is missing but was not removed: %s.\n", kept.Store, strings.Join(kept.Reasons, "; "))
		}
		for _, id := range done.Awaited {
			fmt.Fprintf(c.out, "Disk %d of the old node is missing but was not removed: it may only be unmounted, or absent from node.disks.\n", id)
		}
		if len(done.Kept)+len(done.Awaited) == 0 {
			return nil
		}
		remedy := "run this command again with --disks-gone"
		if req.DisksGone {
			remedy = "run `hawser disk remove DISK`, which needs --force to give data up"
		}
		fmt.Fprintf(c.out, "Mount each missing disk, and run `hawser disk add PATH`. If the disks will not return, %s.\n", remedy)
		if len(done.Kept) > 0 {
			return fmt.Errorf("this node has joined, but %d disks of the old node are still needed", len(done.Kept))
		}
		return nil
	})
}
