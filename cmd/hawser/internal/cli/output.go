package cli

import (
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/internal/bytename"
)

// A safeWriter escapes everything that a terminal would interpret, except newlines and
// tabs. All output passes through one, because it can contain names that users chose.
type safeWriter struct{ raw io.Writer }

func (w safeWriter) Write(p []byte) (int, error) {
	if _, err := io.WriteString(w.raw, bytename.Printable(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// escapeOutput makes cmd write through safeWriters when it runs.
func escapeOutput(cmd *cobra.Command) {
	run := cmd.RunE
	if run == nil {
		return
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		cmd.SetOut(safeWriter{cmd.OutOrStdout()})
		cmd.SetErr(safeWriter{cmd.ErrOrStderr()})
		return run(cmd, args)
	}
}

// fileOf returns the file that w writes to, or nil. Writing to it bypasses the escaping.
func fileOf(w io.Writer) *os.File {
	if safe, ok := w.(safeWriter); ok {
		return fileOf(safe.raw)
	}
	f, _ := w.(*os.File)
	return f
}
