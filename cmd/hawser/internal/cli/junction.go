package cli

import (
	"context"
	"fmt"
	"io"
	"path"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/bytename"
)

// junctionTimeout allows for a node that does not respond. Each of two steps then waits for
// health.takeover_after, which is at most a minute.
const junctionTimeout = 150 * time.Second

func junctionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "junction", Short: "Place volumes on directories of other volumes",
		Long: "A junction makes a volume appear at a directory of another volume, which can be in another pool.\n" +
			"Clients cross it without any configuration.\n\n" +
			"`rm --one-file-system`, `find -xdev` and `rsync -x` do not stop at a junction that the client has not\n" +
			"entered yet, and can delete the files in that volume's root. See docs/volumes.md.\n\n" +
			"A volume can be in only one junction, and a sealed tree or a standby cannot get one.\n\n" +
			"The JSON output of a command that includes junctions describes the path's own volume, and lists the others\n" +
			"under inner. If you name --junctions, most of those commands print one list of all volumes instead.",
		Example: "  hawser junction add /main/datasets/laion laion\n  hawser junction list",
	}
	cmd.AddCommand(junctionAdd(), junctionList(), junctionRemove())
	return cmd
}

func junctionAdd() *cobra.Command {
	return report(&cobra.Command{
		Use: "add PATH VOLUME", Short: "Place a volume on an empty directory", Args: cobra.ExactArgs(2),
		Long: "Place VOLUME on the empty directory PATH. If VOLUME has an export of its own, it admits only the\n" +
			"clients of its own exports. Otherwise it inherits those around PATH. The command prints who gains or loses access.\n" +
			"Until the junction is removed, nobody can rename or remove PATH or the directories above it.\n" +
			"The command names the schedules, quotas, classes and lifecycle rules around PATH that do not apply to VOLUME.",
		Example: "  hawser junction add /main/datasets/laion laion",
	}, junctionTimeout, func(ctx context.Context, c *call) (api.Junction, error) {
		return c.AddJunction(ctx, api.JunctionRequest{FilePath: api.NewFilePath(c.args[0]), Volume: c.args[1]})
	}, func(w io.Writer, j api.Junction) {
		fmt.Fprintf(w, "volume %s is now at %s\n", j.Volume, bytename.Path(j.Exact()))
		writeEach(w, "notice:", j.Notices)
		fmt.Fprintln(w, "warning: on a client, `rm --one-file-system`, `find -xdev -delete` and `rsync -x --delete` "+
			"above a junction can delete the files in its root: see docs/volumes.md")
	})
}

func junctionList() *cobra.Command {
	return report(&cobra.Command{
		Use: "list [PATH]", Short: "List all junctions, or those below a path", Args: cobra.MaximumNArgs(1),
		Example: "  hawser junction list /main/datasets",
	}, shortTimeout, func(ctx context.Context, c *call) ([]api.Junction, error) {
		return c.Junctions(ctx, c.optionalArg(0))
	}, asList("no junctions", func(t io.Writer, list []api.Junction) {
		fmt.Fprintln(t, "PATH\tVOLUME\tSTATE\tINHERITS")
		for _, j := range list {
			fmt.Fprintf(t, "%s\t%s\t%s\t%t\n", bytename.Path(j.Exact()), j.Volume, j.State, j.Inherits)
		}
	}))
}

func junctionRemove() *cobra.Command {
	return report(&cobra.Command{
		Use: "remove PATH", Short: "Remove a junction; the volume and its files stay", Args: cobra.ExactArgs(1),
		Long: "Make PATH an empty directory again. The volume stays available under its own name, but the exports\n" +
			"around PATH no longer cover it. Clients notice within acdirmax, 60 s by default.",
		Example: "  hawser junction remove /main/datasets/laion",
	}, junctionTimeout, func(ctx context.Context, c *call) (api.Junction, error) {
		return c.RemoveJunction(ctx, api.JunctionRequest{FilePath: api.NewFilePath(c.args[0])})
	}, func(w io.Writer, j api.Junction) {
		fmt.Fprintf(w, "removed the junction %s; its files stay in /%s\n", bytename.Path(j.Exact()), j.Volume)
		fmt.Fprintf(w, "notice: programs that work in the junction, and mounts of its own path, stay in /%s: restart or remount them\n", j.Volume)
		writeEach(w, "notice:", j.Notices)
	})
}

// stopAtJunctions lists the commands whose first argument is a tree and whose effect ends at the
// junctions in it, with a name for that effect.
var stopAtJunctions = map[string]string{
	"quota set": "the quota", "quota get": "the quota", "dataset warm": "warming", "class set": "the class",
	"lifecycle set": "the rule", "lifecycle show": "the rule", "lifecycle due": "the rule",
	"quota list": "the list", "rm list": "the list",
}

const (
	// noteTimeout keeps a cluster without a quorum from delaying the command's own error.
	noteTimeout = 3 * time.Second
	// maxNoted bounds the junctions that a notice names.
	maxNoted = 5
)

// noteJunctions makes each command of stopAtJunctions begin by naming the junctions in its tree.
func noteJunctions(root *cobra.Command) {
	for name, effect := range stopAtJunctions {
		cmd, _, _ := root.Find(strings.Fields(name))
		run := cmd.RunE
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			// If this fails, so does the command, with a better message.
			_ = callServer(cmd, args, noteTimeout, func(ctx context.Context, c *call) error {
				tree := c.optionalArg(0)
				if cmd.Name() == "list" && path.Clean("/"+tree) == "/" {
					return nil // it covers all volumes
				}
				if i := strings.IndexAny(tree, "*?["); i >= 0 && cmd.Parent().Name() == "lifecycle" {
					tree = path.Dir(tree[:i+1])
				}
				noteUncovered(ctx, c, effect, tree)
				return nil
			})
			return run(cmd, args)
		}
	}
}

// noteUncovered names the junctions in a tree, if it can list them.
func noteUncovered(ctx context.Context, c *call, effect, tree string) {
	list, _ := c.Junctions(ctx, tree) // a notice must not fail the command
	for i, j := range list {
		if i == maxNoted {
			fmt.Fprintf(c.errOut, "notice: nor does it cover %d more junctions: see `hawser junction list`\n", len(list)-i)
			return
		}
		fmt.Fprintf(c.errOut, "notice: %s does not cover volume %s in the junction %s\n", effect, j.Volume, bytename.Path(j.Exact()))
	}
}
