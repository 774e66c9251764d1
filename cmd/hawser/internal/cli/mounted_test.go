package cli

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/node"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/nodetest"
)

// TestVolumePathOutranksMount checks that a path keeps its meaning for an administrator if it starts with a
// volume's name. Any other path, and any path without a server, may be one in a mount.
func TestVolumePathOutranksMount(t *testing.T) {
	c := nodetest.Config(t, "n1", t.TempDir())
	if err := c.CheckFolders(); err != nil {
		t.Fatal(err)
	}
	nodetest.Start(t, node.Start, c)
	nodetest.Form(t, api.InitRequest{Name: "test", Class: api.Class{Copies: 1}}, c)
	for _, x := range []struct {
		socket, path string
		want         bool
	}{
		{c.Listen.Admin, "/main/missing", true},
		{c.Listen.Admin, "/mnt/main", false},
		{c.Listen.Admin, ".", false},
		{c.Listen.Admin + "-absent", "/main", false},
	} {
		cmd := withSocket(&cobra.Command{})
		cmd.SetContext(t.Context())
		if err := cmd.ParseFlags([]string{"--socket", x.socket}); err != nil {
			t.Fatal(err)
		}
		if got := namesVolume(cmd, x.path); got != x.want {
			t.Errorf("got %t for %+v", got, x)
		}
	}
}

// TestInterruptInMount interrupts commands whose system call hangs. Each must return, and
// those whose work has an effect must say that it continues.
func TestInterruptInMount(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	hang := func() error {
		<-t.Context().Done()
		return nil
	}
	for cmd, want := range map[*cobra.Command]string{
		duCommand():     "interrupted: ",
		datasetWarm():   "interrupted, but the warm-up continues",
		datasetStatus(): "interrupted: ",
		datasetSeal():   "interrupted, but the seal continues",
		datasetUnseal(): "interrupted, but the unseal continues",
	} {
		cmd.SetContext(ctx)
		err := untilInterrupted(cmd, hang)
		if !errors.Is(err, context.Canceled) || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", cmd.Name(), err, want)
		}
	}
}

// TestMountWithoutSelfService checks that the errors name the export option and the administrator's
// form of a path, and a real directory that hides .hawser.
func TestMountWithoutSelfService(t *testing.T) {
	dir := t.TempDir()
	for _, want := range []string{"self_service", "starts with a volume name"} {
		if err := mountedDir(dir).check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if err := os.Mkdir(filepath.Join(dir, ".hawser"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := mountedDir(dir).check(); err == nil || !strings.Contains(err.Error(), "real entry") {
		t.Errorf("got %v with a real directory", err)
	}
	file := filepath.Join(dir, "f")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := mountedDir(file).check(); err == nil || !strings.Contains(err.Error(), "not a directory") {
		t.Errorf("got %v for a file", err)
	}
}

// TestResultsNameOmittedJunctions gives the commands the reports of a tree with a junction.
func TestResultsNameOmittedJunctions(t *testing.T) {
	t.Setenv("TMPDIR", "/dev/shm") // like NFS, tmpfs allows unaligned direct I/O
	dir := mountedDir(t.TempDir())
	err := os.Mkdir(dir.entry(""), 0o700)
	for _, report := range []string{"usage", "scan", "status"} {
		err = errors.Join(err, os.WriteFile(dir.entry(report), []byte("bytes 1\nseal sealed\nomits_junctions yes\n"), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := dir.read("usage"); errors.Is(err, syscall.EINVAL) {
		t.Skip("tmpfs has no direct I/O before Linux 6.6")
	}
	for _, x := range []struct {
		cmd  func() *cobra.Command
		run  func(mountedDir, *cobra.Command) error
		args []string
	}{
		{duCommand, mountedDir.du, nil},
		{duCommand, mountedDir.du, []string{"--scan"}},
		{datasetSeal, mountedDir.seal, nil},
	} {
		for format, want := range map[string]string{"text": "without the volumes in its junctions", "json": "omits_junctions"} {
			var out strings.Builder
			cmd := x.cmd()
			cmd.SetContext(t.Context())
			cmd.SetOut(&out)
			err := errors.Join(cmd.ParseFlags(append(x.args, "-o", format)), x.run(dir, cmd))
			if err != nil || !strings.Contains(out.String(), want) {
				t.Errorf("%s %v printed %q and returned %v, want %q", cmd.Name(), x.args, &out, err, want)
			}
		}
	}
}
