package doctor

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEncryptedDevice(t *testing.T) {
	sys := t.TempDir()
	var err error
	write := func(name, text string) {
		path := filepath.Join(sys, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644))
	}
	stack := func(upper string, lower ...string) {
		dir := filepath.Join(sys, upper, "slaves")
		err = errors.Join(err, os.MkdirAll(dir, 0o755))
		for _, name := range lower {
			err = errors.Join(err, os.Symlink(filepath.Join(sys, name), filepath.Join(dir, filepath.Base(name))))
		}
	}
	write("sda/sda1/partition", "1\n")
	write("luks/dm/uuid", "CRYPT-LUKS2-0123-data\n")
	write("verity/dm/uuid", "CRYPT-VERITY-0123-root\n")
	write("lvm/dm/uuid", "LVM-0123\n")
	write("md0/md0p1/partition", "1\n")
	stack("luks", "sda/sda1")
	stack("verity", "sda/sda1")
	stack("lvm", "luks")
	stack("md0", "luks", "lvm")
	stack("mixed", "luks", "sda")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"luks": true, "lvm": true, "md0/md0p1": true, "sda/sda1": false, "verity": false, "mixed": false, "missing": false} {
		if got := encryptedDevice(filepath.Join(sys, name)); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
	dirs := []directory{{setting: dataDir, path: "/a", encrypted: true}, {setting: storeDir, path: "/b"}}
	if f := reviewEncryption(dirs); len(f) != 1 || f[0].Severity != Note || !strings.Contains(f[0].Message, "/b") || strings.Contains(f[0].Message, "/a") {
		t.Errorf("got %+v, want a note about /b", f)
	}
	if f := reviewEncryption(dirs[:1]); len(f) != 1 || f[0].Severity != OK {
		t.Errorf("got %+v, want OK", f)
	}
}
