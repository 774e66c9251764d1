package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/nodetest"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/serverproc"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// A drill follows one section of the recovery manual on a cluster of server processes.
type drill struct {
	*testing.T
	dir     string
	nodes   []*drillNode
	pending map[string]bool // the section's commands; true until they have been run
}

// A drillNode is a machine with a configuration file, on which the server may be running.
type drillNode struct {
	serverproc.Server
	conf conf.Config
}

// drillData is the content of /main/file. It is too large to be stored in the metadata.
var drillData = bytes.Repeat([]byte("a checkpoint\n"), 20_000)

// Context returns a context for one request. It has a limit, because an NFS call waits for as long as its volume has no quorum.
func (d *drill) Context() context.Context {
	ctx, cancel := context.WithTimeout(d.T.Context(), testtier.Guard)
	d.Cleanup(cancel)
	return ctx
}

func (d *drill) must(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

// machine returns a stopped node with empty directories.
func (d *drill) machine(name string) *drillNode {
	dir, err := os.MkdirTemp(d.dir, name)
	d.must(err)
	n := &drillNode{Dir: dir, Command: self, conf: nodetest.Config(d, name, dir)}
	n.conf.NFS.Portmapper, n.conf.Backup.Directories = false, []string{filepath.Join(d.dir, "backups")}
	d.Cleanup(func() {
		if d.stop(n); d.Failed() {
			d.Logf("the log of %s ends with:\n%s", name, n.LogTail())
		}
	})
	return n
}

// self runs the test program, which stands in for hawser.
func self(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, os.Args[0], args...)
}

func (d *drill) configure(n *drillNode) {
	d.must(os.WriteFile(n.Config(), []byte(conf.YAML(n.conf)), 0o600))
}

func (d *drill) start(nodes ...*drillNode) {
	d.Helper()
	for _, n := range nodes {
		d.configure(n)
		d.must(n.Start())
	}
	for _, n := range nodes {
		d.until("the server responds", func() (string, bool) {
			_, err := api.Dial(n.conf.Listen.Admin).Status(d.Context())
			return fmt.Sprint(err), err == nil
		})
	}
}

// stop stops servers gracefully.
func (d *drill) stop(nodes ...*drillNode) {
	for _, n := range nodes {
		if err := n.End(syscall.SIGTERM, testtier.Guard); err != nil {
			d.Error(err)
		}
	}
}

// form creates a cluster that holds /main/file.
func (d *drill) form(size int) {
	d.Helper()
	for i := range size {
		n := d.machine(fmt.Sprint("n", i+1))
		d.start(n)
		if d.nodes = append(d.nodes, n); i == 0 {
			d.exec(n, "cluster", "init", "--insecure", "--copies", fmt.Sprint(min(size, 3)))
		} else {
			d.exec(n, "cluster", "join", d.nodes[0].conf.Listen.Peer)
		}
	}
	d.awaitWell(d.nodes...)
	d.mount(d.nodes[0], "main", d.writeFile)
	if size >= 3 {
		d.await(d.nodes[0], "can be stopped safely", "safe-to-stop", "n1")
	}
}

func (d *drill) writeFile(c *client.Client, dir client.FH) {
	f, err := c.CreateFile(d.Context(), dir, "file", 0o644)
	d.must(err)
	d.must(f.WriteAll(d.Context(), 0, drillData))
	_, err = f.Commit(d.Context())
	d.must(err)
	d.must(f.Close(d.Context()))
}

func (d *drill) mount(n *drillNode, path string, use func(*client.Client, client.FH)) {
	d.Helper()
	d.until("the node serves", func() (string, bool) {
		st, err := api.Dial(n.conf.Listen.Admin).Status(d.Context())
		return fmt.Sprint(err, st.Cluster.Problems), len(st.Serving) > 0
	})
	c, err := client.Dial(d.Context(), n.conf.Listen.NFS[0], client.Options{Minor: 2})
	d.must(err)
	defer func() { d.must(c.Close(d.Context())) }()
	fh, err := c.Walk(d.Context(), path)
	d.must(err)
	use(c, fh)
}

// wantFile reads the file of a volume through a node.
func (d *drill) wantFile(n *drillNode, volume string) {
	d.Helper()
	d.mount(n, volume+"/file", func(c *client.Client, fh client.FH) {
		f, _, err := c.OpenFH(d.Context(), fh, 1)
		d.must(err)
		got, err := f.ReadAll(d.Context())
		d.must(err)
		d.must(f.Close(d.Context()))
		if !bytes.Equal(got, drillData) {
			d.Errorf("/%s/file has %d bytes of other content", volume, len(got))
		}
	})
}

func (d *drill) until(what string, done func() (state string, ok bool)) {
	d.Helper()
	testtier.Retry(d, "waiting until "+what, func() error {
		if state, ok := done(); !ok {
			return errors.New(state)
		}
		return nil
	})
}

// await repeats a command on a node until it succeeds and prints want.
func (d *drill) await(n *drillNode, want string, args ...string) {
	d.Helper()
	d.until(fmt.Sprintf("%q prints %q", args, want), func() (string, bool) {
		out, _, err := run(append(args, "--config", n.Config())...)
		return fmt.Sprintln(out, err), err == nil && strings.Contains(out, want)
	})
}

// awaitRefusal repeats a command on a node until it fails, with want in its output or its error.
func (d *drill) awaitRefusal(n *drillNode, want string, args ...string) {
	d.Helper()
	d.until(fmt.Sprintf("%q fails with %q", args, want), func() (string, bool) {
		out, _, err := run(append(args, "--config", n.Config())...)
		text := fmt.Sprintln(out, err)
		return text, err != nil && strings.Contains(text, want)
	})
}

// forward relays the connections to one address to another, until block is called.
func (d *drill) forward(from, to string) (block func()) {
	ln, err := net.Listen("tcp", from)
	d.must(err)
	ctx, cancel := context.WithCancel(d.T.Context())
	pipe := func(dst, src net.Conn) {
		defer context.AfterFunc(ctx, func() { _ = src.Close() })()
		_, _ = io.Copy(dst, src) // either side may hang up
		_ = dst.Close()
	}
	go func() {
		for in, err := ln.Accept(); err == nil; in, err = ln.Accept() {
			out, err := net.Dial("tcp", to)
			if err != nil {
				_ = in.Close()
				continue
			}
			go pipe(in, out)
			go pipe(out, in)
		}
	}()
	block = func() {
		_ = ln.Close() // it may be closed already
		cancel()
	}
	d.Cleanup(block)
	return block
}

// awaitStatus waits until a node's status contains want, whatever its exit code.
func (d *drill) awaitStatus(n *drillNode, want string) {
	d.Helper()
	d.until("status says "+want, func() (string, bool) {
		out, _, _ := run("status", "--config", n.Config())
		return out, strings.Contains(out, want)
	})
}

func (d *drill) awaitWell(nodes ...*drillNode) {
	d.Helper()
	for _, n := range nodes {
		d.awaitStatus(n, "all is well")
	}
}

// exec runs a command on a node, and requires it to succeed.
func (d *drill) exec(n *drillNode, args ...string) string {
	d.Helper()
	out, progress, err := run(append(args, "--config", n.Config())...)
	if err != nil {
		d.Fatalf("hawser %s: %v\n%s%s", strings.Join(args, " "), err, progress, out)
	}
	return out
}

// documented returns the arguments of a command that the section must contain. Each of values
// is either PLACEHOLDER=value, which replaces that word, or an argument to append.
func (d *drill) documented(command string, values ...string) []string {
	d.Helper()
	if _, ok := d.pending[command]; !ok {
		d.Fatalf("the section does not have the command %q", command)
	}
	d.pending[command] = false
	args := strings.Fields(command)[1:]
	for _, value := range values {
		placeholder, replacement, replaces := strings.Cut(value, "=")
		if !replaces {
			args = append(args, value)
		}
		for i, arg := range args {
			if replaces && arg == placeholder {
				args[i] = replacement
			}
		}
	}
	return args
}

// do runs a documented command on a node.
func (d *drill) do(n *drillNode, command string, values ...string) string {
	d.Helper()
	return d.exec(n, d.documented(command, values...)...)
}

// repaired follows `hawser repair status` until the cluster is well again.
func (d *drill) repaired(nodes ...*drillNode) {
	d.Helper()
	d.awaitWell(nodes...)
	d.await(nodes[0], "nothing to repair", d.documented("hawser repair status")...)
}
