// Package browser loads pages in Chromium, for tests.
package browser

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// Need skips or fails a test if Chromium is not installed.
func Need(t testing.TB) {
	t.Helper()
	if _, err := exec.LookPath("chromium"); err != nil {
		testtier.Missing(t, "chromium")
	}
}

// DOM returns a page's document after its scripts have run. Chromium gets the flags, and can reach only
// loopback addresses. The test fails if a script throws, or if the page violates its content policy.
func DOM(t testing.TB, address string, flags ...string) string {
	t.Helper()
	args := []string{
		"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
		"--disable-sync", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*", "--user-data-dir=" + t.TempDir(),
		"--enable-logging=stderr", "--dump-dom",
	}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox")
	}
	ctx, cancel := context.WithTimeout(t.Context(), testtier.Guard)
	defer cancel()
	var log strings.Builder
	cmd := exec.CommandContext(ctx, "chromium", slices.Concat(args, flags, []string{address})...)
	cmd.Stderr, cmd.SysProcAttr = &log, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.Output()
	if err != nil || strings.Contains(log.String(), "Content Security Policy") || strings.Contains(log.String(), "Uncaught") {
		t.Fatalf("chromium: %v\n%s", err, &log)
	}
	return string(out)
}
