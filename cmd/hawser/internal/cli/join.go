package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"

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

// A joiner implements `cluster join` and `node add`.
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
	if tokenPattern.MatchString(text) {
		return errors.New("ADDRESS is a token: give a member's peer address, and the token with --token")
	}
	address, err := parse.Address(text, parse.PeerPort)
	if err != nil {
		return fmt.Errorf("invalid peer address %q: %w", text, err)
	}
	req := api.JoinRequest{Address: address}
	// An empty token is an error: it must not turn into an unauthenticated join.
	if flags := j.cmd.Flags(); flags.Changed("token") || flags.Changed("token-file") {
		if req.Token, err = j.readToken(); err != nil {
			return hideTokens(fmt.Errorf("failed to read --token-file: %w", err))
		}
		if _, err := pki.ParseToken(req.Token); err != nil {
			return err
		}
	}
	return c.Join(ctx, req)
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
