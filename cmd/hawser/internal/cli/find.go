package cli

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"path"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/treescan"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/parse"
)

func findCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "find PATH", Short: "List the files in a tree by name, type, size, owner or time", Args: cobra.ExactArgs(1),
		Long: "Search the tree at PATH inside the cluster, and print the files that meet all conditions, in no particular\n" +
			"order. A time is an age such as 30d, or a date such as '2026-01-31 14:00'.\n\n" +
			"A path that a terminal would not show as it is gets quotes and escapes. Programs should use -0, which prints\n" +
			"the exact bytes, or -o json, which prints one object with the attributes on each line.",
		Example: "  hawser find /main/imagenet --name '*.jpg' --relative\n  hawser find /scratch --type f --min-size 1GiB --accessed-before 90d\n" +
			"  hawser find /main/home --user 1001 -o json",
	}
	var req api.FindRequest
	flags := cmd.Flags()
	flags.StringArrayVar(&req.Names, "name", nil, "the last name matches this `pattern`; repeat it for alternatives")
	flags.StringVar(&req.Types, "type", "", "`letters` of types: f file, d directory, l symbolic link, or b, c, p, s")
	flags.Var(optional(&req.MinSize, "size", parse.Size), "min-size", "at least this size")
	flags.Var(optional(&req.MaxSize, "size", parse.Size), "max-size", "at most this size")
	flags.Var(optional(&req.UID, "name", parse.User), "user", "owned by this user (name or id)")
	flags.Var(optional(&req.GID, "name", parse.Group), "group", "owned by this group (name or id)")
	flags.Var(optional(&req.MaxDepth, "N", strconv.Atoi), "max-depth", "at most this many levels below PATH")
	flags.Var(timeFlag{&req.ModifiedAfter}, "modified-after", "modified after this time")
	flags.Var(timeFlag{&req.ModifiedBefore}, "modified-before", "last modified before this time")
	flags.Var(timeFlag{&req.AccessedAfter}, "accessed-after", "read after this time")
	flags.Var(timeFlag{&req.AccessedBefore}, "accessed-before", "last read before this time")
	relative := flags.Bool("relative", false, "print the paths relative to PATH")
	null := flags.BoolP("print0", "0", false, "end each path with a NUL byte, and escape nothing")
	junctionsFlag(cmd, alsoInner)
	return withJSON(action(cmd, noTimeout, func(ctx context.Context, c *call) error {
		req.Path, req.Attrs = c.args[0], wantsJSON(cmd)
		p, err := newPathPrinter(c, *null)
		if err != nil {
			return err
		}
		root, prefix := path.Clean("/"+req.Path), path.Clean("/"+req.Path)+"/"
		if *relative {
			root, prefix = ".", ""
		}
		find := c.Find
		t, err := c.openTree(ctx)
		if err != nil {
			return err
		}
		if includesJunctions(cmd) && len(t.Volumes) > 1 {
			find = t.Find
		}
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		var name []byte
		_, err = find(ctx, req, func(e api.FindEvent) {
			for _, l := range e.Listings {
				for i, base := range l.All() {
					if name = append(append(append(name[:0], prefix...), l.Dir...), base...); len(base) == 0 {
						name = append(name[:0], root...)
					}
					if req.Attrs {
						p.printJSON(foundFile{api.NewFilePath(string(name)), l.Attrs[i]})
					} else {
						p.print(name)
					}
				}
			}
			if p.Flush() != nil {
				stop()
			}
		})
		return cmp.Or(p.Flush(), err)
	}))
}

// A foundFile is a line of JSON output.
type foundFile struct {
	api.FilePath
	treescan.Attrs
}

// A pathPrinter writes many paths. It escapes them itself, because a safeWriter is too slow for
// that. Flush returns the first error.
type pathPrinter struct {
	*bufio.Writer
	null bool
}

func newPathPrinter(c *call, null bool) (pathPrinter, error) {
	switch {
	case null && wantsJSON(c.cmd):
		return pathPrinter{}, errors.New("choose either -0 or -o json")
	case null && isTerminal(fileOf(c.out)):
		return pathPrinter{}, errors.New("-0 prints raw bytes, which could control this terminal: send the output to a pipe or a file")
	}
	return pathPrinter{bufio.NewWriterSize(unescaped(c.out), 64<<10), null}, nil
}

// unescaped returns the writer behind a safeWriter.
func unescaped(w io.Writer) io.Writer {
	if safe, ok := w.(safeWriter); ok {
		return unescaped(safe.raw)
	}
	return w
}

// print writes a path. In text, a line is the path itself unless it begins with a quotation mark.
func (p pathPrinter) print(name []byte) {
	if p.null {
		_, _ = p.Write(name)
		_ = p.WriteByte(0)
		return
	}
	_, _ = p.WriteString(bytename.Path(name).String())
	_ = p.WriteByte('\n')
}

func (p pathPrinter) printJSON(v any) {
	line, _ := json.Marshal(v) // the callers' types always encode
	if !bytename.IsPlain(string(line)) {
		line = []byte(audit.Printable(string(line)))
	}
	_, _ = p.Write(line)
	_ = p.WriteByte('\n')
}

// A timeFlag takes an age or a date.
type timeFlag struct{ *time.Time }

func (timeFlag) String() string { return "" }
func (timeFlag) Type() string   { return "time" }

func (f timeFlag) Set(text string) (err error) {
	if *f.Time, err = parseSince(text, time.Now()); err != nil || text == "" {
		return errors.New("use an age such as 30d, or a time such as '2026-01-31 14:00'")
	}
	return nil
}
