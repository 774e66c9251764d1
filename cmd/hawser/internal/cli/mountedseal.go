package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/selfservice"
	"github.com/hawserfs/hawser/vfs"
)

// A mountedDataset is the JSON output of the commands for seals in a mount.
type mountedDataset struct {
	Path   string            `json:"path"`
	State  api.DatasetState  `json:"state"`
	Reason string            `json:"reason,omitempty"`
	Status map[string]string `json:"status"` // the lines of vfs.ReportStatus

	text []byte
}

var mountedStates = map[string]api.DatasetState{
	selfservice.SealNone: api.DatasetWritable, selfservice.SealSealing: api.DatasetSealing, selfservice.SealSealed: api.DatasetSealed,
	selfservice.SealUnsealing: api.DatasetUnsealing, selfservice.SealFailed: api.DatasetFailed,
}

func (d mountedDir) dataset() (mountedDataset, error) {
	r, err := d.read(vfs.ReportStatus)
	return mountedDataset{string(d), mountedStates[r.values["seal"]], selfservice.ExplainBlocker(r.values), r.values, r.text}, err
}

func (m *mountedDataset) line() string {
	line := fmt.Sprintf("%s: %s", mountedDir(m.Path), m.State) + junctionNote(m.Status[selfservice.OmitsJunctions] != "")
	switch {
	case m.State == api.DatasetFailed:
		return fmt.Sprintf("%s: writable; sealing failed: %s", mountedDir(m.Path), m.Reason)
	case m.Reason == "":
		return line
	case m.State == api.DatasetWritable:
		return line + "; its owner cannot seal it: " + m.Reason
	}
	return line + "; " + m.Reason
}

func (d mountedDir) status(cmd *cobra.Command) error {
	m, err := d.dataset()
	if err != nil {
		return err
	}
	return printResult(cmd, m, func(w io.Writer) {
		fmt.Fprintf(w, "%s\n\n", m.line())
		for line := range strings.Lines(string(m.text)) {
			fmt.Fprintln(w, strings.TrimSpace(line))
		}
	})
}

func (d mountedDir) seal(cmd *cobra.Command) error {
	if err := os.Mkdir(d.entry(vfs.ControlSeal), 0o755); err != nil && !errors.Is(err, unix.EEXIST) {
		return d.refused("seal", err)
	}
	return d.await(cmd, api.DatasetSealing, api.DatasetSealed)
}

func (d mountedDir) unseal(cmd *cobra.Command) error {
	if err := unix.Rmdir(d.entry(vfs.ControlSeal)); err != nil && !errors.Is(err, unix.ENOENT) {
		return d.refused("unseal", err)
	}
	return d.await(cmd, api.DatasetUnsealing, api.DatasetWritable)
}

// refused explains the error of a change, which NFS reports only as a number.
func (d mountedDir) refused(verb string, err error) error {
	m, _ := d.dataset() // without it, the reason is less precise
	var reason string
	switch {
	case m.Status["seal_root"] == "above":
		reason = "it is a part of a larger sealed dataset"
	case errors.Is(err, unix.EROFS):
		reason = "the mount, its export or the volume is read-only"
	case verb == "unseal" && m.Status["seal_by"] == "administrator":
		reason = "an administrator has sealed it"
	case verb == "seal" && m.State == api.DatasetWritable && m.Reason != "":
		reason = m.Reason
	case errors.Is(err, unix.EPERM):
		reason = "only its owner may do that, with an id that the export does not squash, and where no lifecycle rule applies"
	}
	return fmt.Errorf("failed to %s %w: %s", verb, d.failure(err), cmp.Or(reason, "see `hawser dataset status`"))
}

// await shows progress while the state is pending, and fails unless it ends as goal.
func (d mountedDir) await(cmd *cobra.Command, pending, goal api.DatasetState) error {
	progress := progressLog{w: cmd.ErrOrStderr()}
	m, err := d.dataset()
	for poll := newJobPoll(); err == nil && m.State == pending && flagText(cmd, "no-wait") != "true"; {
		if !poll.pause(cmd.Context(), func() { progress.show(m.line()) }) {
			return fmt.Errorf("%s continues in the background (see `hawser dataset status`): %w", pending, cmd.Context().Err())
		}
		m, err = d.dataset()
	}
	switch {
	case err != nil:
		return err
	case m.State == pending, m.State == goal, m.State == api.DatasetFailed && goal == api.DatasetWritable:
		return printResult(cmd, m, func(w io.Writer) { fmt.Fprintln(w, m.line()) })
	case m.State == api.DatasetFailed:
		return fmt.Errorf("failed to seal %s: %s", d, m.Reason)
	case m.Status["seal_root"] == "above":
		return fmt.Errorf("%s is not the root of a dataset: unseal the directory above it that was sealed", d)
	}
	return fmt.Errorf("another command or a lifecycle rule has reversed the %s: %s is %s", pending, d, m.State)
}
