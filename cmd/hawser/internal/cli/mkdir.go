package cli

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/parse"
)

func mkdirCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "mkdir PATH", Short: "Create a directory with its owner and mode", Args: cobra.ExactArgs(1),
		Long:    "Create a directory in an existing one. If PATH is a directory already, the command succeeds and changes nothing.",
		Example: "  hawser mkdir /main/home/ana --user 1001 --group 100 --mode 0700",
	}
	user := cmd.Flags().String("user", "0", "the `name` or id of the owner")
	group := cmd.Flags().String("group", "0", "the `name` or id of the group")
	mode := cmd.Flags().String("mode", "0755", "the permissions, in `octal`")
	return withSocket(action(cmd, shortTimeout, func(ctx context.Context, c *call) error {
		bits, err := strconv.ParseUint(*mode, 8, 12)
		if err != nil {
			return usageError(cmd, fmt.Errorf("invalid mode %q: use octal digits, such as 0750", *mode))
		}
		req := api.DirectoryRequest{FilePath: api.NewFilePath(c.args[0]), Mode: uint32(bits)}
		if req.UID, err = parse.User(*user); err != nil {
			return err
		}
		if req.GID, err = parse.Group(*group); err != nil {
			return err
		}
		return c.announce(c.CreateDirectory(ctx, req), "the directory %s is ready", bytename.Path(c.args[0]))
	}))
}
