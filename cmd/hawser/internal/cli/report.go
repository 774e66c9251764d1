package cli

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// reportCommand completes a command that queries the server and prints text or JSON.
func (s *shared) reportCommand(cmd *cobra.Command, run func(context.Context, *api.Client, io.Writer, []string) error) *cobra.Command {
	cmd.RunE = adminVerb(cmd.Use, cmd.Short, cmd.Long, cmd.Args, s.admin(cmd), run).RunE
	return s.outputFlag(cmd)
}
