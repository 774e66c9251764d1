package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/internal/pki"
)

// maxTokenFile bounds how many bytes of --token-file are read.
const maxTokenFile = 4096

var tokenPattern = regexp.MustCompile(pki.TokenPrefix + `[\w-]{40,}`)

// hideTokens removes join tokens from an error that quotes a misplaced argument.
func hideTokens(err error) error {
	if err == nil || !tokenPattern.MatchString(err.Error()) {
		return err
	}
	return errors.New(tokenPattern.ReplaceAllString(err.Error(), "[token]"))
}

// A joiner implements `cluster join`, `node add` and `node replace`.
type joiner struct {
	cmd         *cobra.Command
	token, file string
}

// flags adds the token flags to cmd and returns it.
func (j *joiner) flags(cmd *cobra.Command) *cobra.Command {
	j.cmd = cmd
	cmd.Flags().StringVar(&j.token, "token", "", "join token of a secure cluster; visible in the process list")
	cmd.Flags().StringVar(&j.file, "token-file", "", "file with the join token, or - for standard input")
	cmd.MarkFlagsMutuallyExclusive("token", "token-file")
	return cmd
}

// join joins the node to the cluster of the member at HOST or HOST:PORT.
func (j *joiner) join(ctx context.Context, c *api.Client, text string) error {
	req, err := j.request(text)
	if err != nil {
		return err
	}
	return c.Join(ctx, req)
}

// request validates the address and reads the token.
func (j *joiner) request(text string) (req api.JoinRequest, err error) {
	if tokenPattern.MatchString(text) {
		return req, errors.New("ADDRESS is a token: give a member's peer address, and the token with --token")
	}
	if req.Address, err = parse.Address(text, parse.PeerPort); err != nil {
		return req, fmt.Errorf("invalid peer address %q: %w", text, err)
	}
	// An empty token is an error: it must not turn into an unauthenticated join.
	if flags := j.cmd.Flags(); flags.Changed("token") || flags.Changed("token-file") {
		if req.Token, err = j.readToken(); err != nil {
			return req, hideTokens(fmt.Errorf("failed to read --token-file: %w", err))
		}
		if _, err := pki.ParseToken(req.Token); err != nil {
			return req, err
		}
	}
	return req, nil
}

func (j *joiner) readToken() (string, error) {
	if j.file == "" {
		return j.token, nil
	}
	in := j.cmd.InOrStdin()
	if j.file != "-" {
		f, err := os.Open(j.file)
		if err != nil {
			return "", err
		}
		defer func() { _ = f.Close() }()
		in = f
	}
	text, err := io.ReadAll(io.LimitReader(in, maxTokenFile))
	return string(text), err
}

// replaceNode returns the command that joins this node in the place of a dead one.
func replaceNode(client func() (*api.Client, error)) *cobra.Command {
	var j joiner
	return j.flags(adminVerb("replace ADDRESS", "Join this node in the place of a dead node of the same name",
		"Run it on the new node, which has an empty node.data and the dead node's name, with the peer address\n"+
			"of a member. The cluster removes the dead node and admits this one. It refuses if that node is up.\n\n"+
			"Disks of the dead node that this one lists in node.disks keep their data. Its other stores are\n"+
			"removed and their data is re-replicated, unless that would lose data. If the command is\n"+
			"interrupted, run it again, in a secure cluster with a new token.", cobra.ExactArgs(1), client,
		func(ctx context.Context, c *api.Client, w io.Writer, args []string) error {
			req, err := j.request(args[0])
			if err != nil {
				return err
			}
			done, err := c.ReplaceNode(ctx, req)
			if err != nil {
				return err
			}
			fmt.Fprintln(w, "This node has replaced its predecessor. `hawser repair status` shows the progress of re-replication.")
			for _, id := range done.Removed {
				fmt.Fprintf(w, "Store %d of the old node is removed.\n", id)
			}
			for _, kept := range done.Kept {
				fmt.Fprintf(w, "Store %d of the old node is missing but was not removed: %s.\n"+
					"Install its disk and run `hawser disk add`, or give it up with `hawser disk remove %[1]d --force`.\n", kept.Store, strings.Join(kept.Reasons, "; "))
			}
			if len(done.Kept) > 0 {
				return fmt.Errorf("this node has joined, but %d stores of the old node are still needed", len(done.Kept))
			}
			return nil
		}))
}
