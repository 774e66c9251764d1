package conf

import (
	"path/filepath"
	"testing"
)

// FuzzSubnet checks that an accepted subnet has a form that reads back unchanged.
func FuzzSubnet(f *testing.F) {
	for _, text := range []string{"10.0.0.0/24", "10.0.0.0/8:7000", "[fd00::/64]:2049", "fd00::/64", "10.0.0.1/24", "::/0:"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		address, err := parseSubnet(text, "2049")
		if err != nil {
			return
		}
		again, err := parseSubnet(address, "1")
		if _, port, ok := splitSubnet(address); !ok || port == "" || again != address {
			t.Errorf("%q gives %q, and that gives %q: %v", text, address, again, err)
		}
	})
}

// FuzzDiskPattern checks that an accepted pattern is a valid full path that reads back unchanged.
func FuzzDiskPattern(f *testing.F) {
	for _, item := range []string{"/disks/*/hawser", "/mnt//ssd*/@ssd", "/dev/sd*", "/a/../*", "/a/[*"} {
		f.Add(item)
	}
	f.Fuzz(func(t *testing.T, item string) {
		pattern, err := diskPattern(item)
		if err != nil {
			return
		}
		dirs, _ := splitDisks([]string{pattern})
		if _, err := filepath.Match(dirs[0], ""); err != nil || !filepath.IsAbs(dirs[0]) {
			t.Errorf("%q gives %q: %v", item, pattern, err)
		}
		if again, err := diskPattern(pattern); again != pattern {
			t.Errorf("%q gives %q, and that gives %q: %v", item, pattern, again, err)
		}
	})
}
