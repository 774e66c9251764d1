package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"reflect"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/tree"
	"github.com/hawserfs/hawser/internal/bytename"
)

// junctionsFlagName is the flag with which a command includes the volumes in the junctions of its tree.
const junctionsFlagName = "junctions"

const alsoInner = "include the volumes in the junctions below the path"

func junctionsFlag(cmd *cobra.Command, usage string) *bool {
	return cmd.Flags().Bool(junctionsFlagName, true, usage)
}

func includesJunctions(cmd *cobra.Command) bool { return flagText(cmd, junctionsFlagName) == "true" }

// namesJunctions reports whether the command line has --junctions, instead of leaving it to the default.
func namesJunctions(cmd *cobra.Command) bool {
	return cmd.Flags().Changed(junctionsFlagName) && includesJunctions(cmd)
}

// A treeCheck reports whether a command needs its form for a tree of volumes.
type treeCheck func(context.Context, *call) (bool, error)

// onRequest is the treeCheck of a command whose usual form covers the junctions itself.
func onRequest(_ context.Context, c *call) (bool, error) { return namesJunctions(c.cmd), nil }

// spansJunctions is the treeCheck of a command whose first argument is a path.
func spansJunctions(ctx context.Context, c *call) (bool, error) {
	if namesJunctions(c.cmd) {
		return true, nil
	}
	paths, err := c.treePaths(ctx)
	return len(paths) > 1, err
}

// treePaths returns the command's first argument and then, unless the user has declined them, the junctions below it.
func (c *call) treePaths(ctx context.Context) ([]string, error) {
	paths := []string{c.optionalArg(0)}
	if !includesJunctions(c.cmd) || path.Clean("/"+paths[0]) == "/" {
		return paths, nil
	}
	t, err := c.openTree(ctx)
	if err != nil {
		return nil, err
	}
	for _, v := range t.Volumes {
		if v.Outer != "" {
			paths = append(paths, v.Exact())
		}
	}
	return paths, nil
}

// inJunction adds to the error for one of treePaths which junction it concerns, if any.
func (c *call) inJunction(at string, err error) error {
	if at == c.args[0] {
		return err
	}
	return fmt.Errorf("in the junction %s, which --junctions=false leaves out: %w", bytename.Path(at), err)
}

// withJunctions adds --junctions to cmd, and makes it call run instead if check says so. The context of run has no
// deadline, because each of its requests has one.
func withJunctions(cmd *cobra.Command, usage string, timeout time.Duration, check treeCheck, run func(context.Context, *call) error) *cobra.Command {
	include, single := junctionsFlag(cmd, usage), cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !*include {
			return single(cmd, args)
		}
		return callServer(cmd, args, timeout, func(ctx context.Context, c *call) error {
			switch isTree, err := check(ctx, c); {
			case err != nil:
				return err
			case isTree:
				return run(cmd.Context(), c)
			}
			return single(cmd, args)
		})
	}
	return cmd
}

// printTree prints a list with an element for each volume, of which the first has the result top. Without --junctions on
// the command line, the JSON keeps the form that it has for one volume, and lists the other volumes under "inner".
func (c *call) printTree[Top, Element any](top *Top, list []Element, text func(io.Writer)) error {
	if top == nil || namesJunctions(c.cmd) || reflect.TypeFor[Top]().Kind() != reflect.Struct {
		return printResult(c.cmd, list, text)
	}
	return printResult(c.cmd, struct {
		Top   *Top      `json:",embed"`
		Inner []Element `json:"inner,omitempty"`
	}{top, list[1:]}, text)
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
	cmd *cobra.Command, usage string, check treeCheck,
	fetch func(context.Context, *call, *tree.Tree) ([]tree.Result[T], error), text func(w io.Writer, path string, result T),
) *cobra.Command {
	return withJunctions(cmd, usage, shortTimeout, check, func(ctx context.Context, c *call) error {
		t, err := c.openTree(ctx)
		if err != nil {
			return err
		}
		results, err := fetch(ctx, c, t)
		if results == nil {
			return err
		}
		return errors.Join(err, c.printTree(results[0].Result, results, func(w io.Writer) {
			for _, r := range results {
				if r.Result != nil {
					text(w, bytename.Path(r.Exact()).String(), *r.Result)
				}
			}
		}))
	})
}

// inTree calls preview for the command's first argument or, if whole is set, for each volume of
// that tree, and returns the results that it gets. The command itself reports what fails.
func (c *call) inTree[T any](ctx context.Context, whole bool, preview func(ctx context.Context, path string) []T) (all []T) {
	if !whole {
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
