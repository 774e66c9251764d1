package conf

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

var nodeName = regexp.MustCompile(`^[a-zA-Z0-9]([a-zA-Z0-9._-]{0,61}[a-zA-Z0-9])?$`)

// derive fills in the settings whose defaults depend on others.
func (c *Config) derive() {
	if c.Node.Name == "" {
		c.Node.Name, _ = os.Hostname()
	}
	if len(c.Node.Disks) == 0 {
		c.Node.Disks = []string{filepath.Join(c.Node.Data, "disk")}
	}
	c.Node.Disks, c.Node.Classes = splitDisks(c.Node.Disks)
	if c.Listen.Advertise == "" {
		c.Listen.Advertise = c.Listen.Peer
	}
	if c.Listen.Admin == "" {
		c.Listen.Admin = filepath.Join(c.Node.Data, "admin.sock")
	}
}

// diskClasses are what may follow a folder in node.disks.
var diskClasses = []string{"ssd", "hdd"}

// splitDisks takes the classes off the items of node.disks. A folder whose own name
// ends like one is written with one behind it.
func splitDisks(items []string) (folders []string, classes map[string]string) {
	classes = map[string]string{}
	for _, d := range items {
		if i := strings.LastIndexByte(d, '@'); i >= 0 && slices.Contains(diskClasses, strings.ToLower(d[i+1:])) {
			classes[filepath.Clean(d[:i])], d = strings.ToLower(d[i+1:]), d[:i]
		}
		folders = append(folders, d)
	}
	return folders, classes
}

// DiskClass returns what node.disks says of the disk that a folder is on: ssd, hdd,
// or nothing.
func (n *Node) DiskClass(folder string) string { return n.Classes[filepath.Clean(folder)] }

// MaxSocketPath is how long listen.admin may be, in bytes: what sun_path holds on Linux, less its final NUL.
const MaxSocketPath = 107

// check finds what is wrong between settings.
func (c *Config) check(where func(path string) string) (faults []error) {
	fault := func(path, format string, args ...any) {
		faults = append(faults, fmt.Errorf("%s%s %w", where(path), path, fmt.Errorf(format, args...)))
	}
	if !nodeName.MatchString(c.Node.Name) {
		fault("node.name", "is %q: use 1 to 63 letters, digits, dots, dashes and underscores", c.Node.Name)
	}
	if len(c.Node.Roles) == 0 {
		fault("node.roles", "is empty: give at least one of meta, data, nfs")
	}
	if host, _, _ := net.SplitHostPort(c.Listen.Advertise); host == "" || net.ParseIP(host).IsUnspecified() {
		source := cmp.Or(where("listen.advertise"), where("listen.peer"))
		faults = append(faults, fmt.Errorf("%slisten.advertise is %q, which other nodes cannot connect to: set it to this node's own address", source, c.Listen.Advertise))
	}
	if slices.Contains(c.Node.Roles, "nfs") && len(c.Listen.NFS) == 0 {
		fault("listen.nfs", "is empty: name the addresses that clients mount, or leave nfs out of node.roles")
	}
	if n := len(c.Listen.Admin); n > MaxSocketPath {
		fault("listen.admin", "is a path of %d bytes, and a Unix socket's may have %d: choose a shorter one", n, MaxSocketPath)
	}
	at := map[netip.Addr]bool{}
	for _, text := range c.Addresses.Floating {
		a, err := ParseFloating(text)
		switch {
		case err != nil:
			fault("addresses.floating", "item %w", err)
		case at[a.Prefix.Addr()]:
			fault("addresses.floating", "names %s twice", a.Prefix.Addr())
		}
		at[a.Prefix.Addr()] = true
	}
	for _, own := range append([]string{c.Listen.Advertise, c.Listen.Peer}, c.Listen.NFS...) {
		if p, err := netip.ParseAddrPort(own); err == nil && at[p.Addr()] {
			fault("addresses.floating", "names %s, which is this node's own address (%s): a floating address must be one that no machine has", p.Addr(), own)
		}
	}
	if c.Health.TakeoverAfter >= c.Health.DownAfter {
		fault("health.takeover_after", "is not less than health.down_after (%s): addresses move before a node counts as down", shortDuration(c.Health.DownAfter))
	}
	if c.Health.FenceAfter < c.Health.DownAfter {
		fault("health.fence_after", "is less than health.down_after (%s): a node is fenced only after it is down", shortDuration(c.Health.DownAfter))
	}
	if c.Repair.HighWater < c.Store.HighWater {
		fault("repair.high_water", "is less than store.high_water (%s): clients could then take the room that repair needs", c.Store.HighWater)
	}
	if err := c.NFS.checkSec(); err != nil {
		fault("nfs.sec", "%w", err)
	}
	seen := map[string]bool{}
	for _, d := range c.Node.Disks {
		if i := strings.LastIndexByte(d, '@'); i >= 0 && !strings.ContainsRune(d[i:], filepath.Separator) && c.Node.DiskClass(d) == "" {
			fault("node.disks", "names %s: behind @ there may be ssd or hdd; a folder that has a @ in its name itself needs one of them behind it", d)
		}
		if clean := filepath.Clean(d); seen[clean] {
			fault("node.disks", "names %s twice: each disk has one store", d)
		} else {
			seen[clean] = true
		}
	}
	return faults
}

// CheckFolders makes the folders that the node writes to and tries to write
// in each, so that a wrong one is found at start and not at the first file.
func (c *Config) CheckFolders() error {
	var faults []error
	for _, dir := range append([]string{c.Node.Data}, c.Node.Disks...) {
		if err := tryFolder(dir); errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			faults = append(faults, fmt.Errorf("directory %s is full (%w): free some space or raise the quota", dir, err))
		} else if err != nil {
			faults = append(faults, fmt.Errorf("folder %s can't be written (%w): make it, or give it to the user that hawser runs as", dir, err))
		}
	}
	return errors.Join(faults...)
}

func tryFolder(dir string) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, ".hawser-write-test-*")
	if err != nil {
		return err
	}
	_, err = f.WriteString("x")
	return errors.Join(err, f.Close(), os.Remove(f.Name()))
}
