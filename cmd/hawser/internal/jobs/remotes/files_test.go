package remotes

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestReadFile checks that a remote can read only the regular files within the allowed directories.
func TestReadFile(t *testing.T) {
	dir := t.TempDir()
	allowed := filepath.Join(dir, "allowed")
	if err := errors.Join(
		os.Mkdir(allowed, 0o700), os.WriteFile(allowed+"/keys", []byte("k"), 0o600), os.WriteFile(allowed+"-not", []byte("k"), 0o600),
		os.Symlink("keys", allowed+"/in"), os.Symlink("../allowed-not", allowed+"/out"), syscall.Mkfifo(allowed+"/fifo", 0o600),
	); err != nil {
		t.Fatal(err)
	}
	p := &Pool{Directories: []string{allowed}}
	for suffix, readable := range map[string]bool{
		"/keys": true, "/in": true, "-not": false, "/../allowed-not": false, "/out": false, "/fifo": false, "": false,
	} {
		if text, err := p.readFile(allowed + suffix); (err == nil) != readable || (string(text) == "k") != readable {
			t.Errorf("allowed%s: got %q and %v", suffix, text, err)
		}
	}
	if _, err := new(Pool).readFile(allowed + "/keys"); err == nil {
		t.Error("a file is readable without any allowed directory")
	}
}
