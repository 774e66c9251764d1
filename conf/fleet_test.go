package conf

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestSubnets resolves subnets on a machine that also has floating addresses, which must never count.
func TestSubnets(t *testing.T) {
	var local []localAddress
	for text := range strings.FieldsSeq("127.0.0.1 10.0.0.11 10.0.0.11 10.0.0.50! 10.0.0.60 10.0.1.11 10.0.2.50! fe80::1 fd00::11 fd00::50!") {
		ip, transient := strings.CutSuffix(text, "!")
		local = append(local, localAddress{ip: netip.MustParseAddr(ip), transient: transient})
	}
	for text, want := range map[string]string{
		"10.0.0.0/24":       "10.0.0.11:7420",
		"10.0.0.0/24:99":    "10.0.0.11:99",
		"fd00::/64":         "[fd00::11]:7420",
		"fd00::/64:99":      "[fd00::11]:99",
		"[fd00::/64]:99":    "[fd00::11]:99",
		"::/0":              "[fd00::11]:7420",
		"0.0.0.0/0":         "contains [10.0.0.11 10.0.1.11]",
		"10.0.2.0/24":       "10.0.2.0/24 contains none of",
		"10.0.0.11/24":      "write the address 10.0.0.11, or the subnet 10.0.0.0/24",
		"10.0.0.0/24:99999": "port must be",
		"10.0.0.0/24:":      "port must be",
		"10.0.0.0/33":       "or a subnet such as",
		"http://n1":         "without a scheme",
	} {
		c := Default()
		c.Addresses.Floating = []string{"10.0.0.60/24"}
		var err error
		c.Listen.Peer, err = parseSubnet(text, "7420")
		if err == nil {
			c.derive()
			err = errors.Join(c.resolveSubnets(func() ([]localAddress, error) { return local, nil }, func(string) string { return "" })...)
		}
		if err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got the error %v, want %q", text, err, want)
		}
		if err == nil && (c.Listen.Peer != want || c.Listen.Advertise != want) {
			t.Errorf("%s: got %+v, want %q", text, c.Listen, want)
		}
	}
}

// TestLoadSubnets uses the machine's own addresses. A subnet without one must leave the other settings usable.
func TestLoadSubnets(t *testing.T) {
	c := mustLoad(t, "listen: {peer: '127.0.0.1/32:99', nfs: [127.0.0.1/32], metrics: 127.0.0.1/32}")
	wantSetting(t, c, "listen.advertise", "127.0.0.1:99")
	wantSetting(t, c, "listen.nfs", "[127.0.0.1:2049]")
	wantSetting(t, c, "listen.metrics", "127.0.0.1:9742")

	const absent = "listen: {nfs: [240.1.2.0/24]}\n"
	c, err := Load(write(t, absent))
	if !errors.Is(err, ErrSubnet) || !strings.Contains(err.Error(), ":1: listen.nfs") {
		t.Errorf("got %v", err)
	}
	wantSetting(t, c, "listen.admin", "/var/lib/hawser/admin.sock")
	mustLoad(t, absent+"node: {roles: [data]}")
	if _, err := Load(write(t, absent+"node: {pool: a b}")); err == nil || errors.Is(err, ErrSubnet) {
		t.Errorf("with another fault, got %v", err)
	}
}

// TestDiskPatterns checks that patterns replace the default disk, keep their classes, and can be printed and reloaded.
func TestDiskPatterns(t *testing.T) {
	before := mustLoad(t, "node: {disks: [/hdd/*/hawser/]}")
	wantSetting(t, before, "node.disks", "[]")
	next := mustLoad(t, "node: {disks: [/hdd/*/hawser, /ssd/*@SSD, /ssd/slow@hdd]}")
	reloaded, changes := before.Reloaded(next)
	if !slices.Equal(changes.Applied, []string{"node.disks"}) {
		t.Errorf("the changes are %+v", changes)
	}
	for _, c := range []Config{next, reloaded, mustLoad(t, YAML(next))} {
		n := c.Node
		got := []string{n.DiskClass("/hdd/1/hawser"), n.DiskClass("/ssd/1"), n.DiskClass("/ssd/slow")}
		if !slices.Equal(n.Patterns, []string{"/hdd/*/hawser", "/ssd/*"}) || !slices.Equal(got, []string{"", "ssd", "hdd"}) {
			t.Errorf("got the patterns %q and the classes %q", n.Patterns, got)
		}
	}
	for item, want := range map[string]string{
		"/d/**/h": "the only wildcard", "/d/[ab]*": "the only wildcard", "d/*": "full path", "/dev/sd*": "not devices",
		"/a/* /b/*": "with commas", "/d/*@nvme": "must be ssd or hdd", "/d/*, /d/*/": "twice",
	} {
		if _, err := Load(write(t, "node: {disks: '"+item+"'}")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", item, err, want)
		}
	}
}

// TestStarInName checks that an existing directory stays a directory, unless `mkdir -p` has made it of a pattern.
func TestStarInName(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct {
		create, item string
		pattern      bool
	}{{"a*", "a*", false}, {"*/hawser", "*/hawser", true}, {"*/hawser/idx", "*/hawser", false}} {
		if err := os.MkdirAll(filepath.Join(dir, c.create), 0o700); err != nil {
			t.Fatal(err)
		}
		n := mustLoad(t, "node: {disks: '"+filepath.Join(dir, c.item)+"@ssd'}").Node
		if isPattern := len(n.Patterns) == 1; isPattern != c.pattern || len(n.Disks)+len(n.Patterns) != 1 {
			t.Errorf("with %s: got the disks %q and the patterns %q", c.create, n.Disks, n.Patterns)
		}
	}
}
