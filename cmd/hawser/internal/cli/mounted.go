package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/selfservice"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/vfs"
)

// A mountedDir is a directory in a mount, as the user has typed it. Commands work on it through its vfs.ControlDir.
type mountedDir string

// alsoInMount makes cmd call run instead of the admin API if its argument is a path in a mount.
func alsoInMount(cmd *cobra.Command, run func(mountedDir, *cobra.Command) error) *cobra.Command {
	help := "PATH can also be a directory in a mount whose export has self_service. That needs no token."
	cmd.Long = cmp.Or(cmd.Long, cmd.Short+".") + "\n\n" + help
	asAdministrator := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !inNFSMount(args[0]) || namesVolume(cmd, args[0]) {
			return asAdministrator(cmd, args)
		}
		for _, flag := range []string{"depth", "by", "top", "junctions", "pin", "ttl", "node", "user"} {
			if cmd.Flags().Changed(flag) {
				return fmt.Errorf("--%s does not work through a mount: it needs an administrator, and a path that starts with a volume name", flag)
			}
		}
		dir := mountedDir(args[0])
		return untilInterrupted(cmd, func() error {
			if err := dir.check(); err != nil {
				return err
			}
			return run(dir, cmd)
		})
	}
	return cmd
}

// untilInterrupted runs fn, but stops waiting for it when the command is interrupted. A system call on an NFS mount
// ignores the signals that this program handles, and the read of a warm-up can take hours.
func untilInterrupted(cmd *cobra.Command, fn func() error) error {
	ctx := cmd.Context()
	done := make(chan error, 1)
	go func() { done <- fn() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	if verb := cmd.Name(); verb == "seal" || verb == "unseal" {
		return fmt.Errorf("interrupted, but the %s continues if it has begun (see `hawser dataset status`): %w", verb, ctx.Err())
	}
	if cmd.Name() == "warm" { // Linux keeps retrying the READ, and the user's other clients may share the warm-up
		return fmt.Errorf("interrupted, but the warm-up continues until you run `hawser dataset cancel-warm`: %w", ctx.Err())
	}
	return fmt.Errorf("interrupted: %w", ctx.Err())
}

func inNFSMount(name string) bool {
	table, err := mounts.Read()
	if err != nil {
		return false
	}
	m, err := table.Find(name)
	return err == nil && m.IsNFS()
}

// namesVolume reports whether the user can call the admin API, and a path may start with a volume's name. Such a
// path keeps that meaning also if this machine has a mount there, because an administrator's seal differs from a user's.
func namesVolume(cmd *cobra.Command, name string) bool {
	first, _, _ := strings.Cut(path.Clean("/" + name)[1:], "/")
	err := callServer(cmd, nil, shortTimeout, func(ctx context.Context, c *call) error {
		_, err := c.Class(ctx, "/"+first)
		return err
	})
	return err == nil || errors.Is(err, cluster.EAGAIN) || errors.Is(err, context.DeadlineExceeded)
}

func (d mountedDir) String() string { return bytename.Path(string(d)).String() }

// entry returns the path of a name in the directory's vfs.ControlDir. It does not clean "..", which may follow a link.
func (d mountedDir) entry(name string) string {
	return strings.TrimSuffix(string(d), "/") + "/" + filepath.Join(vfs.ControlDir, name)
}

// check lists the vfs.ControlDir, which also makes the client forget the names that it has cached there.
func (d mountedDir) check() error {
	info, err := os.Stat(string(d))
	if err != nil {
		return d.failure(err)
	}
	if !info.IsDir() {
		return fmt.Errorf("%s is not a directory", d)
	}
	entries, err := os.ReadDir(d.entry(""))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s has no %s: it must be outside .snapshot, in a Hawser export with the option self_service; "+
			"an administrator can instead give a path that starts with a volume name, such as /main/data", d, vfs.ControlDir)
	}
	hasStatus := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == string(vfs.ReportStatus) })
	if errors.Is(err, unix.ENOTDIR) || err == nil && !hasStatus {
		return d.hidden()
	}
	return d.failure(err)
}

func (d mountedDir) hidden() error {
	return fmt.Errorf("%s has a real entry named %s, which hides that of Hawser: rename it", d, vfs.ControlDir)
}

// failure names the directory in the error of a system call, which may be nil.
func (d mountedDir) failure(err error) error {
	if errno, ok := errors.AsType[unix.Errno](err); ok {
		return fmt.Errorf("%s: %w", d, errno)
	}
	return err
}

// A mountedReport is the contents of a vfs.Report.
type mountedReport struct {
	text   []byte
	values map[string]string
}

func (r mountedReport) count(key string) uint64 {
	n, _ := strconv.ParseUint(r.values[key], 10, 64) // read has checked that the file is a report
	return n
}

// read fetches a report with one READ. It bypasses the client's cache, which a mount with nocto would use.
// The random length lets the server tell this READ from the retries of another command, whose result is older.
func (d mountedDir) read(report vfs.Report) (mountedReport, error) {
	f, err := os.OpenFile(d.entry(string(report)), os.O_RDONLY|unix.O_DIRECT, 0)
	if err != nil {
		return mountedReport{}, d.failure(err)
	}
	defer f.Close()
	text := make([]byte, 4096-rand.IntN(4096-report.Size()))
	n, err := f.Read(text)
	if err != nil && !errors.Is(err, io.EOF) {
		return mountedReport{}, d.failure(err)
	}
	r := mountedReport{text[:n], selfservice.Parse(text[:n])}
	printable := !strings.ContainsFunc(string(r.text), func(c rune) bool { return c != '\n' && !strconv.IsPrint(c) })
	if !printable || cmp.Or(r.values["bytes"], r.values["seal"], r.values["cancelled"]) == "" {
		return mountedReport{}, d.hidden()
	}
	return r, nil
}

// junctionNote ends the line of a result, and says if that leaves out other volumes.
func junctionNote(omits bool) string {
	if omits {
		return " (without the volumes in its junctions: repeat the command there)"
	}
	return ""
}

func (r mountedReport) omitsJunctions() bool { return r.values[selfservice.OmitsJunctions] != "" }

func (d mountedDir) du(cmd *cobra.Command) error {
	if !cmd.Flags().Changed("scan") {
		r, err := d.read(vfs.ReportUsage)
		if err != nil {
			return err
		}
		return printDiskUsage(cmd, api.DiskUsage{FilePath: api.NewFilePath(string(d)), Bytes: r.count("bytes"), Files: r.count("files"), OmitsJunctions: r.omitsJunctions()})
	}
	c := &call{cmd: cmd, out: cmd.OutOrStdout(), errOut: cmd.ErrOrStderr()}
	scan := func(context.Context, api.UsageRequest, func(api.UsageEvent)) (api.UsageRow, error) {
		r, err := d.read(vfs.ReportScan)
		return api.UsageRow{
			FilePath: api.NewFilePath(string(d)),
			Files:    r.count("files"), Logical: r.count("logical_bytes"), Bytes: r.count("bytes"), Stored: r.count("stored_bytes"),
			Cold: r.count("cold_bytes"), Snapshots: r.count("snapshot_bytes"),
			OmitsJunctions: r.omitsJunctions(),
		}, err
	}
	return scanUsage(cmd.Context(), c, api.UsageRequest{}, scan)
}

// A mountedWarmUp is the JSON output of a warm-up through a mount.
type mountedWarmUp struct {
	Path        string `json:"path"`
	Files       uint64 `json:"files"`
	Bytes       uint64 `json:"bytes"`
	Nodes       uint64 `json:"nodes"`
	FailedNodes uint64 `json:"failed_nodes"`
	Stopped     string `json:"stopped,omitempty"` // such as selfservice.WarmAtLimit
}

func (d mountedDir) cancelWarmUps(cmd *cobra.Command) error {
	r, err := d.read(vfs.ReportCancelWarm)
	if err != nil {
		return err
	}
	count := r.count("cancelled")
	return printResult(cmd, map[string]uint64{"cancelled": count}, func(w io.Writer) { fmt.Fprintf(w, "%s: warm-ups cancelled: %d\n", d, count) })
}

func (d mountedDir) warm(cmd *cobra.Command) error {
	r, err := d.read(vfs.ReportWarm)
	if err != nil {
		return err
	}
	result := mountedWarmUp{string(d), r.count("files"), r.count("bytes"), r.count("nodes"), r.count("failed_nodes"), r.values["stopped"]}
	err = printResult(cmd, result, func(w io.Writer) {
		fmt.Fprintf(w, "%s: loaded %d files (%s)\n", d, result.Files, humanize.IBytes(result.Bytes))
	})
	switch result.Stopped {
	case selfservice.WarmCancelled:
		return errors.Join(err, errors.New("the warm-up was cancelled"))
	case selfservice.WarmAtLimit:
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: the warm-up has stopped at a user's share of the caches: an administrator can load the rest")
	}
	if result.FailedNodes > 0 {
		incomplete := fmt.Errorf("warm incomplete on %d of %d nodes: repeat it, or tell an administrator", result.FailedNodes, result.Nodes)
		return errors.Join(err, incomplete)
	}
	return err
}
