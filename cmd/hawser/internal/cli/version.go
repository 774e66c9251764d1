package cli

import (
	"fmt"
	"io"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster"
)

func versionCommand() *cobra.Command {
	return withJSON(&cobra.Command{
		Use: "version", Short: "Show the version of this program", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			v := struct {
				Version  string        `json:"version"`
				Level    cluster.Level `json:"feature_level"` // the newest one supported
				Go       string        `json:"go"`
				Platform string        `json:"platform"`
			}{cmd.Root().Version, cluster.NewestLevel, runtime.Version(), runtime.GOOS + "/" + runtime.GOARCH}
			return printResult(cmd, v, func(w io.Writer) {
				fmt.Fprintf(w, "hawser version %s (feature level %d, %s, %s)\n", v.Version, v.Level, v.Go, v.Platform)
			})
		},
	})
}
