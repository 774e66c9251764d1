package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
	"github.com/hawserfs/hawser/internal/bytename"
)

// withJSON adds -o to a command that can print its result as JSON.
func withJSON(cmd *cobra.Command) *cobra.Command {
	format := cmd.Flags().StringP("output", "o", "text", "output format: text or json")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if *format != "text" && *format != "json" {
			return fmt.Errorf("unknown output format %q: use text or json", *format)
		}
		return nil
	}
	return cmd
}

func wantsJSON(cmd *cobra.Command) bool { return flagText(cmd, "output") == "json" }

// printResult writes v as JSON if that was requested, and otherwise calls text.
func printResult(cmd *cobra.Command, v any, text func(io.Writer)) error {
	if wantsJSON(cmd) {
		return writeJSON(cmd.OutOrStdout(), v)
	}
	text(cmd.OutOrStdout())
	return nil
}

func writeJSON(w io.Writer, v any) error {
	compact, err := json.Marshal(v)
	if err != nil {
		return err
	}
	// The encoder leaves C1 controls and bidirectional overrides in names as they are.
	var indented bytes.Buffer
	if err := json.Indent(&indented, []byte(audit.Printable(string(compact))), "", "  "); err != nil {
		return err
	}
	_, err = fmt.Fprintln(w, &indented)
	return err
}

// writeEach writes each line after a label, such as "notice:".
func writeEach(w io.Writer, label string, lines []string) {
	for _, line := range lines {
		fmt.Fprintln(w, label, oneLine(line))
	}
}

// A progressLog writes lines of progress, and omits one that repeats the last.
type progressLog struct {
	w    io.Writer
	last string
}

func (p *progressLog) show(line string) {
	if line != p.last {
		fmt.Fprintln(p.w, oneLine(line))
		p.last = line
	}
}

// quoteUnprintable keeps text that a client chose from controlling the terminal. A path uses bytename.Path.
func quoteUnprintable(s string) string { return bytename.QuoteUnprintable(s) }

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
