package cli

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/spf13/cobra"
)

// TestRemoteDirectoriesOfStoppedNodes checks that remotes may read the directories of a node's configuration, and
// those of --remotes-dir. Each directory needs its full path, because a remote names its files by theirs.
func TestRemoteDirectoriesOfStoppedNodes(t *testing.T) {
	dir := t.TempDir()
	config := filepath.Join(dir, "hawser.yaml")
	text := "node: {name: n1, data: " + dir + "}\nlisten: {peer: '127.0.0.1:7420'}\nremotes: {directories: [/etc/hawser/remotes]}\n"
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	workDir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	var cmd cobra.Command
	var data, disks, remoteDirs []string
	addConfigs := stoppedNodeFlags(&cmd, &data, &disks, &remoteDirs)
	if err := cmd.ParseFlags([]string{"--remotes-dir", "keys"}); err != nil {
		t.Fatal(err)
	}
	if err := addConfigs([]string{config}); err != nil {
		t.Fatal(err)
	}
	if want := []string{filepath.Join(workDir, "keys"), "/etc/hawser/remotes"}; !slices.Equal(remoteDirs, want) {
		t.Errorf("got %q, want %q", remoteDirs, want)
	}
}
