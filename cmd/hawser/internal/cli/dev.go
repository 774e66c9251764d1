package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/wait"
)

// A devCluster is a cluster on this machine, with one process for each node and all data in one
// directory.
type devCluster struct {
	dir   string
	nodes int
	pools int
	port  int
	out   io.Writer
	exe   string
	lock  *os.File
}

// The ports of a node: NFS is port+i, the web page is port+webOffset+i, peers are port+peerOffset+i.
const webOffset, peerOffset = 50, 100

// maxDevNodes is how many nodes a cluster on one machine may have.
const maxDevNodes = 9

// maxDevPools is how many pools of three nodes fit into maxDevNodes.
const maxDevPools = 3

// devStop is how long a node may take to stop before it is killed.
const devStop = 20 * time.Second

func devCommand() *cobra.Command {
	d := &devCluster{}
	clean := false
	limit := 90 * time.Second
	cmd := &cobra.Command{
		Use: "dev", Short: "Run a local test cluster until Ctrl-C", Args: cobra.NoArgs,
		Long: "Start one process per node on loopback and form a secure cluster. Configuration, data and logs are\n" +
			"kept in --dir and reused by the next run. Kill a node's process to see how the cluster handles a failure.\n" +
			"A cluster without exports is exported to this machine, whose users can then all reach every file.",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			d.out = cmd.OutOrStdout()
			if d.exe, err = os.Executable(); err != nil {
				return err
			}
			flags := cmd.Flags()
			if d.pools < 1 || d.pools > maxDevPools {
				return fmt.Errorf("--pools is %d: a cluster on one machine has 1 to %d", d.pools, maxDevPools)
			}
			if !flags.Changed("nodes") {
				d.nodes *= d.pools
			}
			if err := d.prepare(clean, flags.Changed("nodes"), flags.Changed("port")); err != nil {
				return err
			}
			return errors.Join(d.run(cmd.Context(), limit), d.lock.Close())
		},
	}
	cmd.Flags().StringVar(&d.dir, "dir", "hawser-dev", "directory for the cluster's data and logs")
	cmd.Flags().IntVar(&d.nodes, "nodes", 3, "number of nodes, 1 to 9")
	cmd.Flags().IntVar(&d.pools, "pools", 1, "number of pools among which new nodes are divided, 1 to 3; each gets three unless --nodes is given")
	cmd.Flags().IntVar(&d.port, "port", 12049, "NFS port of the first node; the others follow")
	cmd.Flags().BoolVar(&clean, "clean", false, "delete the existing cluster in --dir first")
	cmd.Flags().DurationVar(&limit, "timeout", limit, "how long to wait for the cluster to become healthy")
	return cmd
}

// A nodeEnd reports that a node's process has exited.
type nodeEnd struct {
	node int
	err  error
}

// run starts the nodes, forms a cluster if there is none yet, and runs until ctx ends.
func (d *devCluster) run(ctx context.Context, limit time.Duration) error {
	// The nodes receive Pdeathsig when the thread that started them exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	ended := make(chan nodeEnd, d.nodes)
	var processes []*exec.Cmd
	var wg sync.WaitGroup
	defer func() {
		for _, p := range processes {
			// It may have exited already.
			_ = p.Process.Signal(syscall.SIGTERM)
		}
		killer := time.AfterFunc(devStop, func() {
			for _, p := range processes {
				_ = p.Process.Kill()
			}
		})
		wg.Wait()
		killer.Stop()
	}()
	for i := 1; i <= d.nodes; i++ {
		p, err := d.start(i)
		if err != nil {
			return err
		}
		processes = append(processes, p)
		wg.Go(func() { ended <- nodeEnd{i, p.Wait()} })
	}
	type outcome struct {
		problem string
		err     error
	}
	ready := make(chan outcome, 1)
	readyCtx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	wg.Go(func() {
		problem, err := d.form(readyCtx)
		ready <- outcome{problem, err}
	})
	formed, running := false, d.nodes
	for {
		select {
		case <-ctx.Done():
			fmt.Fprintln(d.out, "stopping; the data stays in", d.dir)
			return nil
		case o := <-ready:
			switch {
			case ctx.Err() != nil:
				continue // the first case reports the stop
			case o.err != nil:
				return o.err
			}
			formed = true
			d.announce()
			if o.problem != "" {
				fmt.Fprintln(d.out, "\nWarning:", o.problem)
			}
		case e := <-ended:
			running--
			switch {
			case ctx.Err() != nil:
			case !formed:
				return fmt.Errorf("node n%d exited before the cluster was healthy (%w)%s", e.node, exitError(e.err), d.lastLog(e.node))
			case running == 0:
				return fmt.Errorf("node n%d exited too (%w), and no node is left%s", e.node, exitError(e.err), d.lastLog(e.node))
			default:
				fmt.Fprintf(d.out, "\nNode n%d exited (%v); the others keep running. Its log is %s. To restart it:\n\n    %s server --config %s\n",
					e.node, exitError(e.err), d.file(e.node, "log"), d.exe, d.file(e.node, "hawser.yaml"))
			}
		}
	}
}

// exitError returns a process's exit as an error, even for status 0.
func exitError(err error) error {
	if err == nil {
		return errors.New("exit status 0")
	}
	return err
}

// form creates the cluster and joins the nodes that are not yet members, and then waits until it
// is healthy.
func (d *devCluster) form(ctx context.Context) (problem string, err error) {
	for i := 1; i <= d.nodes; i++ {
		c, err := d.client(i)
		if err != nil {
			return "", err
		}
		var st api.Status
		for {
			if st, err = c.Status(ctx); err == nil {
				break
			}
			if !wait.Sleep(ctx, 50*time.Millisecond) {
				return "", fmt.Errorf("node n%d is not responding: %w%s", i, err, d.lastLog(i))
			}
		}
		switch {
		case st.Cluster.Member:
		case i == 1:
			err = c.Init(ctx, api.InitRequest{Name: "dev", Secure: true, Class: api.Class{Consistency: "strict", Copies: uint8(min(3, d.nodes))}})
		default:
			err = d.join(ctx, c)
		}
		if err != nil {
			return "", fmt.Errorf("node n%d: %w", i, err)
		}
	}
	if problem, err = d.healthy(ctx); err != nil {
		return "", err
	}
	if err := d.admitUser(ctx); err != nil {
		problem = cmp.Or(problem, fmt.Sprintf("failed to export the volume main to this machine: %v", err))
	}
	return problem, nil
}

// join makes a node a member through n1. The cluster is open, and has no tokens, if an older release has created it.
func (d *devCluster) join(ctx context.Context, node *api.Client) error {
	first, err := d.client(1)
	if err != nil {
		return err
	}
	st, err := first.Status(ctx)
	var token api.Token
	if err == nil && st.Cluster.PeerTLS == cluster.TLSRequired.String() {
		token, err = first.Token(ctx, api.TokenRequest{TTL: time.Hour})
	}
	if err != nil {
		return err
	}
	return node.Join(ctx, api.JoinRequest{Address: d.peerAddr(1), Token: token.Token})
}

// devRule admits this machine. Programs without root need insecure, and so any local user can claim any user id.
const devRule = "127.0.0.0/8(rw,no_root_squash,insecure,self_service)"

// admitUser gives the root of main to the user who runs the command, lets everyone create files there, and exports
// all volumes by devRule. It does nothing if there are exports, and keeps the permissions of a root that has entries.
func (d *devCluster) admitUser(ctx context.Context) error {
	c, err := d.client(1)
	if err != nil {
		return err
	}
	list, err := c.Exports(ctx)
	if err != nil || len(list) > 0 {
		return err
	}
	const root = "/" + member.VolumeMain
	dir, err := c.Directory(ctx, root)
	if dir != nil && dir.Empty {
		owner := api.Permissions{Mode: 0o1777, UID: uint32(os.Getuid()), GID: uint32(os.Getgid())}
		err = c.SetPermissions(ctx, api.DirectoryRequest{FilePath: api.NewFilePath(root), Permissions: owner})
	}
	if err != nil {
		return err
	}
	// This comes last, so that the next run completes an interrupted one.
	export := api.Export{FilePath: api.NewFilePath("/"), Clients: []string{devRule}}
	_, err = c.ChangeExports(ctx, api.ExportRequest{Action: api.ExportSet, Exports: []api.Export{export}})
	return err
}

// healthy waits until every node serves and reports no problem. It returns a problem that
// persists for devPatience after all nodes serve, such as a lost disk.
func (d *devCluster) healthy(ctx context.Context) (problem string, err error) {
	var serving time.Time // when all nodes began to serve
	for {
		all, last := true, ""
		for i := 1; i <= d.nodes; i++ {
			c, err := d.client(i)
			if err != nil {
				return "", err
			}
			st, err := c.Status(ctx)
			switch {
			case err != nil:
				all, last = false, err.Error()
			case len(st.Serving) == 0 && len(st.Cluster.Problems) == 0:
				all, last = false, fmt.Sprintf("node n%d is not serving NFS yet", i)
			case len(st.Cluster.Problems) > 0:
				all, last = all && len(st.Serving) > 0, fmt.Sprintf("node n%d: %s", i, st.Cluster.Problems[0])
			}
		}
		switch {
		case last == "":
			return "", nil
		case !all:
			serving = time.Time{}
		case serving.IsZero():
			serving = time.Now()
		case time.Since(serving) > devPatience:
			return last, nil
		}
		if !wait.Sleep(ctx, 50*time.Millisecond) {
			return "", fmt.Errorf("the cluster did not become healthy in time: %s; the nodes' logs are %s", last, d.file(0, "log"))
		}
	}
}

// devPatience is how long a problem may take to clear once all nodes serve.
const devPatience = 15 * time.Second

func (d *devCluster) announce() {
	fmt.Fprintf(d.out, "A cluster of %d nodes is running; its data is in %s. As root, mount any node:\n\n", d.nodes, d.dir)
	for i := 1; i <= d.nodes; i++ {
		fmt.Fprintf(d.out, "    mount -t nfs4 -o port=%d,nosuid,nodev 127.0.0.1:/main /mnt\n", d.port+i-1)
	}
	fmt.Fprintf(d.out, "\nTo mount that volume with NFSv3 and client-local locks:\n\n"+
		"    mount -t nfs -o vers=3,proto=tcp,port=%[1]d,mountport=%[1]d,nolock,nosuid,nodev 127.0.0.1:/main /mnt\n", d.port)
	reader := min(2, d.nodes)
	fmt.Fprintf(d.out, "\nWithout root, write a file through n1 and read it through n%[3]d, with the package libnfs-utils:\n\n"+
		"    nfs-cp /etc/os-release 'nfs://127.0.0.1/main/hello?nfsport=%[1]d&mountport=%[1]d'\n"+
		"    nfs-cat 'nfs://127.0.0.1/main/hello?nfsport=%[2]d&mountport=%[2]d'\n", d.port, d.port+reader-1, reader)
	if d.pools > 1 {
		fmt.Fprint(d.out, "\nLinux follows referrals only to port 2049, so use a node of the volume's pool: see `hawser node list`.\n")
	}
	if c, err := conf.Load(d.file(1, "hawser.yaml")); err == nil && c.WebURL() != "" {
		fmt.Fprintf(d.out, "\nThe web page is at %s\n", c.WebURL())
	} else {
		fmt.Fprintf(d.out, "\nFor a web page, set listen.web to %s in %s and restart.\n", d.webAddr(1), d.file(1, "hawser.yaml"))
	}
	fmt.Fprintf(d.out, "\nTo see the cluster:\n\n    %s status --config %s\n\nCtrl-C stops it.\n", d.exe, d.file(1, "hawser.yaml"))
}
