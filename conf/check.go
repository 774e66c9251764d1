package conf

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/hawserfs/hawser/internal/parse"
)

var nodeName = regexp.MustCompile(`^[a-zA-Z0-9]([a-zA-Z0-9._-]{0,61}[a-zA-Z0-9])?$`)

// derive fills in the settings whose defaults depend on others.
func (c *Config) derive() {
	if c.Node.Name == "" {
		c.Node.Name, _ = os.Hostname()
	}
	if len(c.Node.Disks) == 0 && len(c.Node.Patterns) == 0 {
		c.Node.Disks = []string{filepath.Join(c.Node.Data, "disk")}
	}
	c.Node.Disks, c.Node.Classes = splitDisks(c.Node.Disks)
	patterns, classes := splitDisks(c.Node.Patterns)
	c.Node.Patterns = patterns
	maps.Copy(c.Node.Classes, classes)
	c.Listen.Advertise = cmp.Or(c.Listen.Advertise, c.Listen.Peer)
	c.Listen.Admin = cmp.Or(c.Listen.Admin, filepath.Join(c.Node.Data, "admin.sock"))
}

// diskClasses are the suffixes allowed after @ in node.disks.
var diskClasses = []string{"ssd", "hdd"}

// splitDisks separates the items of node.disks into directories and disk classes.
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

// DiskClass returns the class configured for a directory in node.disks: ssd, hdd or "".
func (n *Node) DiskClass(folder string) string {
	class := n.Classes[filepath.Clean(folder)]
	if classes := n.PatternClasses(folder); class == "" && len(classes) == 1 {
		return classes[0]
	}
	return class
}

// PatternClasses returns the distinct classes of the patterns whose form a directory has.
func (n *Node) PatternClasses(folder string) (classes []string) {
	for _, pattern := range n.Patterns {
		if class := n.Classes[pattern]; class != "" && hasForm(folder, pattern) && !slices.Contains(classes, class) {
			classes = append(classes, class)
		}
	}
	return classes
}

// MatchesPattern reports whether a directory has the form of one of the patterns, whatever is mounted there.
func (n *Node) MatchesPattern(folder string) bool {
	return slices.ContainsFunc(n.Patterns, func(pattern string) bool { return hasForm(folder, pattern) })
}

func hasForm(folder, pattern string) bool {
	ok, _ := filepath.Match(pattern, filepath.Clean(folder)) // diskPattern has validated the pattern
	return ok
}

// MaxSocketPath is the maximum length of listen.admin in bytes: the size of sun_path on Linux,
// less the final NUL.
const MaxSocketPath = 107

// check validates the constraints between settings.
func (c *Config) check(where func(path string) string) (faults []error) {
	fault := func(path, format string, args ...any) {
		faults = append(faults, fmt.Errorf("%s%s %w", where(path), path, fmt.Errorf(format, args...)))
	}
	if !nodeName.MatchString(c.Node.Name) {
		fault("node.name", "is %q: use 1 to 63 letters, digits, dots, dashes and underscores", c.Node.Name)
	}
	if c.Node.Pool != "" && !nodeName.MatchString(c.Node.Pool) {
		fault("node.pool", "is %q: use 1 to 63 letters, digits, dots, dashes and underscores", c.Node.Pool)
	}
	if len(c.Node.Roles) == 0 {
		fault("node.roles", "is empty: give at least one of meta, data, nfs")
	}
	if host, _, _ := net.SplitHostPort(c.Listen.Advertise); host == "" || net.ParseIP(host).IsUnspecified() {
		source := cmp.Or(where("listen.advertise"), where("listen.peer"))
		faults = append(faults, fmt.Errorf("%slisten.advertise is %q, which other nodes cannot connect to: set it to this node's static address", source, c.Listen.Advertise))
	}
	if slices.Contains(c.Node.Roles, "nfs") && len(c.Listen.NFS) == 0 {
		fault("listen.nfs", "is empty: list the addresses that clients mount, or remove nfs from node.roles")
	}
	if len(c.NFS.Versions) == 0 {
		fault("nfs.versions", "is empty: list 3, 4 or both")
	}
	if n := len(c.Listen.Admin); n > MaxSocketPath {
		fault("listen.admin", "is %d bytes long, over the Unix socket limit of %d: use a shorter path", n, MaxSocketPath)
	}
	at := map[netip.Addr]bool{}
	for _, text := range c.Addresses.Floating {
		a, err := ParseFloating(text)
		switch {
		case err != nil:
			fault("addresses.floating", "item %w", err)
		case at[a.Prefix.Addr()]:
			fault("addresses.floating", "lists %s twice", a.Prefix.Addr())
		}
		at[a.Prefix.Addr()] = true
	}
	for _, own := range append([]string{c.Listen.Advertise, c.Listen.Peer}, slices.Concat(c.Listen.NFS, c.Listen.RDMA)...) {
		if p, err := netip.ParseAddrPort(own); err == nil && at[p.Addr()] {
			fault("addresses.floating", "lists %s, which is this node's static address (%s): use an unassigned address", p.Addr(), own)
		}
	}
	if c.Addresses.Hook != "" && !filepath.IsAbs(c.Addresses.Hook) {
		// The value may be a command line with a password, and health quotes this error.
		fault("addresses.hook", "must be the absolute path of a program, without arguments")
	}
	if c.Health.Hook != "" && !filepath.IsAbs(c.Health.Hook) {
		fault("health.hook", "must be the absolute path of a program, without arguments")
	}
	if c.Store.WarnMargin >= c.Store.HighWater {
		fault("store.warn_margin", "must be less than store.high_water (%s): the warning begins that many points below it", c.Store.HighWater)
	}
	if c.Health.TakeoverAfter >= c.Health.DownAfter {
		fault("health.takeover_after", "must be less than health.down_after (%s): addresses fail over before a node is marked down", parse.FormatDuration(c.Health.DownAfter))
	}
	if c.Health.FenceAfter < c.Health.DownAfter {
		fault("health.fence_after", "must be at least health.down_after (%s): a node is fenced only after it is down", parse.FormatDuration(c.Health.DownAfter))
	}
	if c.Repair.HighWater < c.Store.HighWater {
		fault("repair.high_water", "must be at least store.high_water (%s): otherwise client writes can use the space that repair needs", c.Store.HighWater)
	}
	if c.Cache.Disk != "" && !filepath.IsAbs(c.Cache.Disk) {
		fault("cache.disk", "is %q: must be an absolute directory path, or empty to disable the cache; cache.disk_size sets the size", c.Cache.Disk)
	}
	switch n := &c.NFS; {
	case n.TLSCert != "" && n.TLSKey == "":
		fault("nfs.tls_cert", "requires nfs.tls_key")
	case n.TLSCert == "" && n.TLSKey != "":
		fault("nfs.tls_key", "requires nfs.tls_cert")
	case n.TLSCert == "" && n.TLSClientCA != "":
		fault("nfs.tls_client_ca", "requires nfs.tls_cert and nfs.tls_key")
	}
	c.checkWeb(fault)
	c.checkAPI(fault)
	if err := c.NFS.checkSec(); err != nil {
		fault("nfs.sec", "%w", err)
	}
	seen := map[string]bool{}
	for _, d := range slices.Concat(c.Node.Disks, c.Node.Patterns) {
		if i := strings.LastIndexByte(d, '@'); i >= 0 && !strings.ContainsRune(d[i:], filepath.Separator) && c.Node.DiskClass(d) == "" {
			fault("node.disks", "lists %s: the disk class after @ must be ssd or hdd; if the directory name contains @, append @ssd or @hdd", d)
		}
		if clean := filepath.Clean(d); seen[clean] {
			fault("node.disks", "lists %s twice: list each disk once", d)
		} else {
			seen[clean] = true
		}
	}
	return faults
}

// CheckDisks returns an error for each item of node.disks that cannot be a directory, such as a
// device. Load accepts those, because a node runs without a disk that it cannot use.
func (c *Config) CheckDisks() error {
	var faults []error
	for _, dir := range c.Node.Disks {
		info, err := os.Stat(dir)
		switch {
		case err == nil && info.IsDir():
		case err == nil && info.Mode()&os.ModeDevice != 0, isDeviceName(dir):
			faults = append(faults, fmt.Errorf("node.disks lists the device %s: create a file system on it, mount that, and list a directory in it", dir))
		case err == nil, errors.Is(err, syscall.ENOTDIR):
			faults = append(faults, fmt.Errorf("node.disks lists %s, which is not a directory: list a directory on the mounted disk", dir))
		}
	}
	return errors.Join(faults...)
}

// isDeviceName recognizes a device by its path, since the file may be meant for another machine.
func isDeviceName(path string) bool {
	path = filepath.Clean(path)
	return strings.HasPrefix(path, "/dev/") && !strings.HasPrefix(path, "/dev/shm/")
}

// CheckFolders creates the node's directories and verifies that each is writable.
func (c *Config) CheckFolders() error {
	var faults []error
	for _, dir := range append([]string{c.Node.Data}, c.Node.Disks...) {
		if err := checkWritable(dir); errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			faults = append(faults, fmt.Errorf("directory %s is full (%w): free some space or raise the quota", dir, err))
		} else if err != nil {
			faults = append(faults, fmt.Errorf("directory %s is not writable (%w): create it and give the user running hawser write access", dir, err))
		}
	}
	return errors.Join(faults...)
}

func checkWritable(dir string) error {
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
