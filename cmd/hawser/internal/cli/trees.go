package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/tree"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
	"github.com/hawserfs/hawser/internal/bytename"
)

// junctionsFlagName is the flag with which a command includes the volumes in the junctions of its tree.
const junctionsFlagName = "junctions"

const alsoInner = "include the volumes in the junctions below the path"

func junctionsFlag(cmd *cobra.Command, usage string) *bool {
	return cmd.Flags().Bool(junctionsFlagName, false, usage)
}

func includesJunctions(cmd *cobra.Command) bool { return flagText(cmd, junctionsFlagName) == "true" }

// withJunctions adds --junctions to cmd, with which it calls run instead. The context of run has no
// deadline, because each of its requests has one.
func withJunctions(cmd *cobra.Command, usage string, timeout time.Duration, run func(context.Context, *call) error) *cobra.Command {
	include, single := junctionsFlag(cmd, usage), cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !*include {
			return single(cmd, args)
		}
		return callServer(cmd, args, timeout, func(_ context.Context, c *call) error { return run(cmd.Context(), c) })
	}
	return cmd
}

// openTree lists the volumes of the tree that is the command's first argument.
func (c *call) openTree(ctx context.Context) (*tree.Tree, error) {
	if len(c.args) == 0 {
		return nil, errors.New("--junctions needs a path")
	}
	return tree.Open(ctx, &c.Endpoints, c.args[0])
}

// reportTree is withJunctions for a command that has a result for each volume. It prints
// the results that there are, and then fails if some are missing.
func reportTree[T any](
	cmd *cobra.Command, usage string, fetch func(context.Context, *call, *tree.Tree) ([]tree.Result[T], error), text func(w io.Writer, path string, result T),
) *cobra.Command {
	return withJunctions(cmd, usage, shortTimeout, func(ctx context.Context, c *call) error {
		t, err := c.openTree(ctx)
		if err != nil {
			return err
		}
		results, err := fetch(ctx, c, t)
		if results == nil {
			return err
		}
		return errors.Join(err, printResult(c.cmd, results, func(w io.Writer) {
			for _, r := range results {
				if r.Result != nil {
					text(w, bytename.Path(r.Exact()).String(), *r.Result)
				}
			}
		}))
	})
}

// inTree calls preview for the command's first argument or, with --junctions, for each volume of
// that tree, and returns the results that it gets. The command itself reports what fails.
func (c *call) inTree[T any](ctx context.Context, preview func(ctx context.Context, path string) []T) (all []T) {
	if !includesJunctions(c.cmd) {
		return preview(ctx, c.args[0])
	}
	t, err := c.openTree(ctx)
	if err != nil {
		return nil
	}
	results, _ := t.Each(ctx, func(ctx context.Context, v api.TreeVolume) ([]T, error) { return preview(ctx, tree.Address(v)), nil })
	for _, r := range results {
		all = append(all, *r.Result...)
	}
	return all
}

// writeOmitted says which volumes a schedule omits, and how to include them.
func writeOmitted(w io.Writer, schedule string, omitted []string, command string) {
	if len(omitted) > 0 {
		fmt.Fprintf(w, "notice: %s omit %s, behind junctions: run `hawser %s --junctions`\n", schedule, inner.Names(omitted), command)
	}
}
