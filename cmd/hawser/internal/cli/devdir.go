package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
)

// file returns a path in the directory of node i. For 0, it returns a pattern that covers all
// nodes, for messages.
func (d *devCluster) file(i int, what string) string {
	node := fmt.Sprintf("n%d", i)
	if i == 0 {
		node = "n*"
	}
	return filepath.Join(d.dir, node, what)
}

func (d *devCluster) nfsAddr(i int) string { return fmt.Sprintf("127.0.0.1:%d", d.port+i-1) }
func (d *devCluster) peerAddr(i int) string {
	return fmt.Sprintf("127.0.0.1:%d", d.port+peerOffset+i-1)
}

func (d *devCluster) webAddr(i int) string {
	return fmt.Sprintf("127.0.0.1:%d", d.port+webOffset+i-1)
}

// prepare locks the directory and chooses the number of nodes and the ports. An existing cluster
// keeps its own.
func (d *devCluster) prepare(clean, nodesGiven, portGiven bool) (err error) {
	if d.nodes < 1 || d.nodes > maxDevNodes {
		return fmt.Errorf("--nodes is %d: a cluster on one machine has 1 to %d", d.nodes, maxDevNodes)
	}
	if last := 65535 - peerOffset - maxDevNodes; d.port < 1 || d.port > last {
		return fmt.Errorf("--port is %d: it must be 1 to %d", d.port, last)
	}
	// Each node needs its own settings, so variables must not override their files.
	for _, e := range os.Environ() {
		if name, _, _ := strings.Cut(e, "="); strings.HasPrefix(name, "HAWSER_") {
			if err := os.Unsetenv(name); err != nil {
				return err
			}
			if name != "HAWSER_CONFIG" {
				fmt.Fprintf(d.out, "%s is ignored: set it in each node's hawser.yaml in %s, and restart the cluster.\n", name, d.dir)
			}
		}
	}
	if d.dir, err = filepath.Abs(d.dir); err != nil {
		return err
	}
	if err := os.MkdirAll(d.dir, 0o750); err != nil {
		return fmt.Errorf("--dir: %w: choose a writable directory", err)
	}
	if d.lock, err = os.OpenFile(filepath.Join(d.dir, "dev.lock"), os.O_CREATE|os.O_RDWR, 0o600); err != nil {
		return fmt.Errorf("--dir: %w: choose a writable directory", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.lock.Close())
		}
	}()
	if err := unix.Flock(int(d.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return fmt.Errorf("another `hawser dev` is running in %s (%w): stop it, or use a different --dir and --port", d.dir, err)
	}
	for i := 1; clean && i <= maxDevNodes; i++ {
		if err := os.RemoveAll(d.file(i, "")); err != nil {
			return err
		}
	}
	if err := d.adopt(nodesGiven, portGiven); err != nil {
		return err
	}
	return d.tryPorts()
}

// adopt takes the number of nodes and the ports from an existing cluster in the directory.
func (d *devCluster) adopt(nodesGiven, portGiven bool) error {
	there := 0
	for there < maxDevNodes {
		if _, err := os.Stat(d.file(there+1, "hawser.yaml")); err != nil {
			break
		}
		there++
	}
	if there == 0 {
		return nil
	}
	if nodesGiven && d.nodes < there {
		return fmt.Errorf("the cluster in %s has %d nodes: omit --nodes, or delete it with --clean", d.dir, there)
	}
	c, err := conf.Load(d.file(1, "hawser.yaml"))
	if err != nil {
		return fmt.Errorf("the cluster in %s: %w", d.dir, err)
	}
	if c.Node.Data != d.file(1, "data") {
		return fmt.Errorf("the cluster in %s was created in %s: move it back, or delete it with --clean", d.dir, filepath.Dir(filepath.Dir(c.Node.Data)))
	}
	port := 0
	for _, a := range c.Listen.NFS {
		_, text, _ := net.SplitHostPort(a)
		// conf.Load has validated the address.
		_, _ = fmt.Sscan(text, &port)
	}
	if portGiven && d.port != port {
		return fmt.Errorf("the cluster in %s was created with --port %d: use that port, or delete it with --clean", d.dir, port)
	}
	d.port, d.nodes = port, max(there, d.nodes)
	if !nodesGiven {
		d.nodes = there
	}
	return nil
}

// tryPorts checks that the ports are free, because the nodes would report a conflict only in
// their logs.
func (d *devCluster) tryPorts() error {
	for i := 1; i <= d.nodes; i++ {
		addrs := []string{d.nfsAddr(i), d.peerAddr(i)}
		if _, err := os.Stat(d.file(i, "hawser.yaml")); err != nil { // an existing node may have no web page
			addrs = append(addrs, d.webAddr(i))
		}
		for _, addr := range addrs {
			ln, err := net.Listen("tcp", addr)
			if err == nil {
				err = ln.Close()
			}
			if err != nil {
				return fmt.Errorf("node n%d cannot listen (%w): free the port, or use a different --dir and --port", i, err)
			}
		}
	}
	return nil
}

// configure writes node i's configuration, unless it has one.
func (d *devCluster) configure(i int) error {
	file := d.file(i, "hawser.yaml")
	if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	c := conf.Default()
	c.Node.Name = fmt.Sprintf("n%d", i)
	c.Node.Data = d.file(i, "data")
	if d.pools > 1 {
		c.Node.Pool = fmt.Sprint("p", (i-1)*d.pools/d.nodes+1)
	}
	c.Listen.Peer = d.peerAddr(i)
	c.Listen.NFS = []string{d.nfsAddr(i)}
	c.Listen.Web = d.webAddr(i)
	c.NFS.Portmapper = false
	c.Listen.Admin = d.file(i, "admin.sock")
	if len(c.Listen.Admin) > conf.MaxSocketPath {
		c.Listen.Admin = filepath.Join(os.TempDir(), fmt.Sprintf("hawser-dev-%d-n%d.sock", d.port, i))
	}
	// Several nodes share this machine's memory and one disk.
	c.Cache.Data, c.Cache.Metadata = 128<<20, 64<<20
	c.Store.SegmentSize, c.Store.Reserve = 64<<20, 256<<20
	c.Store.RequireHoles = false                     // a laptop may have only Btrfs
	c.Store.HighWater, c.Repair.HighWater = 100, 100 // the disk may already be over 90% full
	if err := os.MkdirAll(c.Node.Data, 0o750); err != nil {
		return err
	}
	return os.WriteFile(file, []byte(conf.YAML(c)), 0o600)
}

// start starts node i's process.
func (d *devCluster) start(i int) (*exec.Cmd, error) {
	if err := d.configure(i); err != nil {
		return nil, err
	}
	log, err := os.OpenFile(d.file(i, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	p := exec.Command(d.exe, "server", "--config", d.file(i, "hawser.yaml"))
	p.Stdout, p.Stderr = log, log
	p.Env = append(p.Environ(), "HAWSER_NFS_PORTMAPPER=false") // also for a file from an older release
	// Ctrl-C signals the whole process group. The nodes get their own, so that run can stop them
	// gracefully.
	p.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	return p, p.Start()
}

// client returns the admin client of node i.
func (d *devCluster) client(i int) (*api.Client, error) {
	c, err := conf.Load(d.file(i, "hawser.yaml"))
	return api.Dial(c.Listen.Admin), err
}

// lastLog returns the end of node i's log, to append to an error.
func (d *devCluster) lastLog(i int) string {
	const lines, size = 3, 4096
	s := "; its log is " + d.file(i, "log")
	f, err := os.Open(d.file(i, "log"))
	if err != nil {
		return s
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return s
	}
	text := make([]byte, min(st.Size(), size))
	if _, err := f.ReadAt(text, st.Size()-int64(len(text))); err != nil || len(text) == 0 {
		return s
	}
	all := strings.Split(strings.TrimSpace(string(text)), "\n")
	return s + ", which ends:\n    " + strings.Join(all[max(0, len(all)-lines):], "\n    ")
}
