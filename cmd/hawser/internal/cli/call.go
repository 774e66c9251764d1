package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/wait"
)

// Timeouts of commands that call the server.
const (
	// shortTimeout suits a request that only reads or commits metadata.
	shortTimeout = 30 * time.Second
	// noTimeout is for a command whose duration depends on the data or on the user.
	noTimeout time.Duration = 0
	// flagTimeout stands for the value of the command's --timeout flag.
	flagTimeout time.Duration = -1
)

// A call is one run of a command that uses the admin API.
type call struct {
	*api.Client
	cmd         *cobra.Command
	args        []string
	out, errOut io.Writer
	timeout     time.Duration
	result      any // what reportOutcome prints, if the command sets it
}

// action makes cmd call the server. The context of run ends after the timeout.
func action(cmd *cobra.Command, timeout time.Duration, run func(context.Context, *call) error) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if _, ok := cmd.Annotations[reportsOutcome]; ok && wantsJSON(cmd) {
			return callServer(cmd, args, timeout, reportOutcome(run))
		}
		return callServer(cmd, args, timeout, run)
	}
	cmd.Annotations = map[string]string{needsSocket: ""}
	return cmd
}

// reportsOutcome annotates an action that has no JSON output of its own, and so gets that of reportOutcome.
const reportsOutcome = "reports-outcome"

// reportOutcome sends the text that run prints to standard error. It then prints call.result as
// JSON or, if run succeeds without one, {"ok": true}.
func reportOutcome(run func(context.Context, *call) error) func(context.Context, *call) error {
	return func(ctx context.Context, c *call) error {
		out := c.out
		c.out = c.errOut
		err := run(ctx, c)
		switch {
		case c.result != nil:
			return errors.Join(err, writeJSON(out, c.result))
		case err != nil:
			return err
		}
		return writeJSON(out, map[string]bool{"ok": true})
	}
}

// setResult makes a reply the command's result, unless err reports that the request failed.
func (c *call) setResult(reply any, err error) {
	if err == nil {
		c.result = reply
	}
}

// report makes cmd fetch a result from the server, and print it as text or as JSON. If a list
// lacks a pool that does not answer, the command prints the rest and then fails.
func report[T any](cmd *cobra.Command, timeout time.Duration, fetch func(context.Context, *call) (T, error), text func(io.Writer, T)) *cobra.Command {
	return withJSON(action(cmd, timeout, func(ctx context.Context, c *call) error {
		var missing error
		result, err := fetch(allowPartial(ctx, &missing), c)
		if err == nil {
			err = printResult(c.cmd, result, func(w io.Writer) { text(w, result) })
		}
		if missing != nil {
			return errors.Join(err, missing)
		}
		return err
	}))
}

// allowPartial is api.AllowPartial. It joins what a list omits to *missing.
func allowPartial(ctx context.Context, missing *error) context.Context {
	return api.AllowPartial(ctx, func(reason string) { *missing = errors.Join(*missing, errors.New(reason)) })
}

// needsSocket annotates a command that gets a --socket flag of its own unless it inherits one.
const needsSocket = "needs-socket"

// withSocket adds --socket and --server to cmd and its subcommands.
func withSocket(cmd *cobra.Command) *cobra.Command {
	cmd.PersistentFlags().String("socket", "", "admin socket of the server (default: listen.admin from the configuration)")
	addServerFlags(cmd.PersistentFlags())
	return cmd
}

// callServer passes run a client of the node that the flags or the configuration name.
func callServer(cmd *cobra.Command, args []string, timeout time.Duration, run func(context.Context, *call) error) error {
	client, err := dialNode(cmd)
	if err != nil {
		return err
	}
	client.Command = subcommandOf(cmd)
	c := &call{Client: client, cmd: cmd, args: args, out: cmd.OutOrStdout(), errOut: cmd.ErrOrStderr(), timeout: timeout}
	return c.bounded(func(ctx context.Context) error { return run(ctx, c) })
}

// subcommandOf returns the words that select cmd, such as "quota set".
func subcommandOf(cmd *cobra.Command) string {
	_, words, _ := strings.Cut(cmd.CommandPath(), " ")
	return words
}

// bounded runs fn with a timeout that starts now.
func (c *call) bounded(fn func(context.Context) error) (err error) {
	timeout := c.timeout
	switch timeout {
	case noTimeout:
		return fn(c.cmd.Context())
	case flagTimeout:
		if timeout, err = c.cmd.Flags().GetDuration("timeout"); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(c.cmd.Context(), timeout)
	defer cancel()
	return fn(ctx)
}

// optionalArg returns argument i, or "" if it was omitted.
func (c *call) optionalArg(i int) string {
	if i < len(c.args) {
		return c.args[i]
	}
	return ""
}

// announce prints a line unless err reports that the request failed. It returns err.
func (c *call) announce(err error, format string, args ...any) error {
	if err == nil {
		fmt.Fprintln(c.out, fmt.Sprintf(format, args...))
	}
	return err
}

// warn prints a warning, unless it is empty.
func (c *call) warn(text string) {
	if text != "" {
		fmt.Fprintln(c.errOut, "warning:", text)
	}
}

// A jobPoll spaces the requests that follow a background job.
type jobPoll struct{ begun, shown time.Time }

func newJobPoll() *jobPoll { return &jobPoll{begun: time.Now(), shown: time.Now()} }

// pause waits for a twentieth of the time so far, so that a short job is not reported much later
// than it ends. It first calls showProgress, once a second. It returns false if ctx ends.
func (p *jobPoll) pause(ctx context.Context, showProgress func()) bool {
	if time.Since(p.shown) >= time.Second {
		showProgress()
		p.shown = time.Now()
	}
	return wait.Sleep(ctx, min(max(time.Since(p.begun)/20, 10*time.Millisecond), 250*time.Millisecond))
}

// await follows a background job. While pending returns true, it pauses and calls refresh,
// each time with a new timeout. It calls showProgress only for a job that takes over a second.
func (c *call) await(pending func() bool, showProgress func(), refresh func(context.Context) error) error {
	for poll := newJobPoll(); pending(); {
		poll.pause(c.cmd.Context(), showProgress) // if it is interrupted, the request fails
		if err := c.bounded(refresh); err != nil {
			return err
		}
	}
	return nil
}
