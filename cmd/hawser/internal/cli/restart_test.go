package cli

import (
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
)

// The new program has the old one's process id and can lock its data directory.
func TestRestartProcess(t *testing.T) {
	const dirVar, restartedVar = "HAWSER_TEST_RESTART_DIR", "HAWSER_TEST_RESTARTED"
	dir := os.Getenv(dirVar)
	if dir == "" {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestRestartProcess$")
		child.Env = append(os.Environ(), dirVar+"="+t.TempDir())
		out, err := child.CombinedOutput()
		if err != nil || strings.Count(string(out), fmt.Sprintln("locked by", child.Process.Pid)) != 2 {
			t.Fatalf("got %q, %v; want two starts of one process", out, err)
		}
		return
	}
	lock, err := disk.LockDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	fmt.Println("locked by", os.Getpid())
	if os.Getenv(restartedVar) == "" {
		t.Setenv(restartedVar, "1")
		restartProcess(slog.New(slog.DiscardHandler))
	}
}
