package kclient

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestShortRegisterState provokes the guest's failure on any processor with AVX, by passing a still shorter buffer.
func TestShortRegisterState(t *testing.T) {
	if _, err := exec.LookPath("gcc"); err != nil {
		testtier.Missing(t, "gcc")
	}
	dir := t.TempDir()
	library, err := buildAMXLibrary(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(dir, "shortstate")
	if out, err := exec.Command("gcc", "-o", program, "testdata/shortstate.c").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for preload, want := range map[string]string{"": fmt.Sprintf("errno %d", syscall.EFAULT), library: "42"} {
		run := exec.Command(program)
		run.Env = []string{"LD_PRELOAD=" + preload}
		got, err := run.Output()
		if err != nil {
			t.Fatal(err)
		}
		if string(got) != want {
			t.Errorf("with LD_PRELOAD=%s: got %q, want %q", preload, got, want)
		}
	}
}
