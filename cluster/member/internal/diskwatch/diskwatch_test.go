package diskwatch

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/hawserfs/hawser/internal/stall"
)

func TestProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Probe
		sizes, results := make(chan int), make(chan error)
		go p.Run(t.Context(), func(size int) error { sizes <- size; return <-results })
		for i, step := range []struct {
			size         int
			result, want error
		}{
			{probeBytes, syscall.EMFILE, nil},
			{probeBytes, syscall.EDQUOT, syscall.EDQUOT},
			{recoveryBytes, nil, nil},
			{probeBytes, nil, nil},
		} {
			if size := <-sizes; size != step.size || !p.Sample().Pending {
				t.Errorf("step %d: got %d bytes and %+v, want %d bytes pending", i, size, p.Sample(), step.size)
			}
			results <- step.result
			synctest.Wait()
			if got, want := p.Sample(), (stall.Sample{Progress: uint64(i + 1), Err: step.want}); got != want {
				t.Errorf("step %d: got %+v, want %+v", i, got, want)
			}
		}
	})
}

func TestWrite(t *testing.T) {
	dir := t.TempDir()
	if err := Write(dir, probeBytes); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("got %v, %v, want an empty directory", left, err)
	}
	if err := Write(filepath.Join(dir, "missing"), probeBytes); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want ENOENT", err)
	}
}
