package disk

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/conf"
)

// TestDetectClass: the kernel says of a disk, and of a partition's disk, whether it
// rotates; what the configuration says comes before that.
func TestDetectClass(t *testing.T) {
	folder := t.TempDir()
	info, err := os.Stat(folder)
	if err != nil {
		t.Fatal(err)
	}
	st := info.Sys().(*syscall.Stat_t)
	number := fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
	for name, x := range map[string]struct {
		at, in, text string // where the device is, where it says, what
		want         cluster.DiskClass
	}{
		"a disk that does not":   {"sda", "sda", "0\n", cluster.SSD},
		"a disk that does":       {"sda", "sda", "1\n", cluster.HDD},
		"a partition's disk":     {"sda/sda1", "sda", "1\n", cluster.HDD},
		"it says something else": {"sda", "sda", "maybe\n", cluster.AnyDisk},
		"it does not say":        {"sda", "other", "0\n", cluster.AnyDisk},
		"no device":              {"", "sda", "0\n", cluster.AnyDisk},
	} {
		sys := t.TempDir()
		for _, d := range []string{x.at, filepath.Join(x.in, "queue"), "dev"} {
			if err := os.MkdirAll(filepath.Join(sys, d), 0o750); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.WriteFile(filepath.Join(sys, x.in, "queue", "rotational"), []byte(x.text), 0o600); err != nil {
			t.Fatal(err)
		}
		if x.at != "" {
			if err := os.Symlink(filepath.Join("..", x.at), filepath.Join(sys, "dev", number)); err != nil {
				t.Fatal(err)
			}
		}
		if got := detectClass(filepath.Join(sys, "dev"), folder); got != x.want {
			t.Errorf("%s: %v", name, got)
		}
	}
	var c conf.Config
	for _, want := range []cluster.DiskClass{cluster.SSD, cluster.HDD} {
		c.Node.Classes = map[string]string{folder: want.String()}
		if got := ClassOf(c, folder); got != want {
			t.Errorf("configured as %v: %v", want, got)
		}
	}
}
