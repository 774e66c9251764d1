package doctor

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/descriptors"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/tlsfiles"
	"github.com/hawserfs/hawser/internal/wait"
)

// How often a server checks its machine.
const (
	watchEvery   = time.Minute
	recheckEvery = 5 * time.Second // while there is a problem, so that its repair shows soon
)

// A Watch repeats, in a running server, the checks whose errors none of its components reports.
type Watch struct {
	// Conf is the configuration with which the server runs.
	Conf conf.Config
	// Disks, if it is not nil, returns the current value of node.disks.
	Disks func() []string
	// Load reads the configuration again, as the next start would, and returns its error.
	Load func() error

	inspect func(dir string) (diskFacts, error) // nil means inspectDisk

	found       atomic.Pointer[findings]
	running     atomic.Pointer[step]
	differences atomic.Pointer[problem.List] // set by Compare

	certificates atomic.Pointer[[]tlsfiles.Bundle]
}

// Run checks the machine until ctx ends. A file system that hangs can block it beyond that.
func (w *Watch) Run(ctx context.Context) {
	for pause := time.Second; wait.Sleep(ctx, pause); {
		pause = watchEvery
		if w.check() {
			pause = recheckEvery
		}
	}
}

// A step is a part of a check that may block in the kernel.
type step struct {
	began time.Time
	hung  findings // what to report if it takes longer than stepTimeout
}

// begin records that a step starts, and that the previous one has ended. A Watch waits for a step
// however long it hangs, because each abandoned one would keep a thread.
func (w *Watch) begin(hung findings) { w.running.Store(&step{time.Now(), hung}) }

// check checks the machine once, and reports whether it has a problem.
func (w *Watch) check() bool {
	defer w.running.Store(nil)
	var f findings
	c := w.Conf
	if w.Disks != nil {
		c.Node.Disks = w.Disks()
	}
	for _, d := range directories(c) {
		f = append(f, w.checkDirectory(d)...)
	}
	w.begin(reviewUnloadable(fmt.Errorf("cannot read the configuration: %w", errTimeout)))
	if err := w.Load(); err != nil {
		f = append(f, reviewUnloadable(err)...)
	}
	f = append(f, reviewSecrets(w.Conf, "", w.stat)...)
	w.begin(reviewCredentials(fmt.Errorf("cannot read the certificates and keys: %w", errTimeout)))
	bundles, err := loadCredentials(w.Conf)
	w.certificates.Store(&bundles)
	if !descriptors.Exhausted(err) {
		f = append(f, reviewCredentials(err)...)
	}
	// A process that has no descriptor left sees no interface at all.
	if subnets := localSubnets(); len(subnets) > 0 {
		f = append(f, reviewAddresses(w.Conf, subnets)...)
	}
	w.found.Store(&f)
	failed := slices.ContainsFunc(f, func(x Finding) bool { return x.Severity == Error && !x.risk })
	return failed || certificateProblems(bundles, c.Node.Name).Has(problem.CertificateInvalid)
}

// checkDirectory checks one directory. It writes only to the cache's, because the server probes the others.
func (w *Watch) checkDirectory(d directory) findings {
	d.err = errTimeout
	w.begin(reviewUnwritable(d))
	inspect := w.inspect
	if inspect == nil {
		inspect = inspectDisk
	}
	d.diskFacts, d.err = inspect(d.path)
	if d.err == nil && !d.missing && d.setting == cacheDir {
		d.err = writeOnce(d.path)
	}
	if d.err != nil && !descriptors.Exhausted(d.err) {
		return reviewUnwritable(d)
	}
	if d.size == 0 { // it is missing, or its file system reports no size
		return reviewFileSystem(w.Conf, d)
	}
	// A store still accepts writes into the segments that it has allocated when another program
	// has used up its reserve.
	return slices.Concat(reviewFileSystem(w.Conf, d), reviewSpace(w.Conf, d))
}

// stat is os.Stat as a step.
func (w *Watch) stat(path string) (fs.FileInfo, error) {
	w.begin(reviewUnchecked(w.Conf, path, errTimeout))
	return os.Stat(path)
}

// Annotate adds the errors of the last check to a status, those of the cluster's security, the settings
// that differ between nodes, and the certificates that expire. It does not block.
func (w *Watch) Annotate(s *api.Status, exports []api.Export) {
	var f findings
	if found := w.found.Load(); found != nil {
		f = *found
	}
	if running := w.running.Load(); running != nil && time.Since(running.began) > stepTimeout {
		f = slices.Concat(f, running.hung)
	}
	if s.Cluster.Member {
		f = slices.Concat(f, reviewPeerTLS(s.Cluster), reviewExports(exports, slices.Contains(w.Conf.NFS.Sec, "sys")))
	}
	if differences := w.differences.Load(); differences != nil {
		s.Cluster.Report(*differences...)
	}
	self := string(s.Cluster.Self)
	if bundles := w.certificates.Load(); bundles != nil {
		s.Cluster.Report(certificateProblems(*bundles, self)...)
	}
	for _, x := range f {
		text := x.Message
		if x.Remedy != "" {
			text += "; " + x.Remedy
		}
		switch {
		case x.Severity != Error:
		case x.fullStore != "" && reportsFull(s.Cluster, x.fullStore):
		case x.risk:
			s.Risks = append(s.Risks, text)
		default:
			s.Cluster.Report(problem.CheckFailed.New(self, "node %s fails the %s check: %s", self, x.Check, text))
		}
	}
}

// reportsFull reports whether a status shows this node's store in a directory as full.
func reportsFull(s member.Status, dir string) bool {
	return slices.ContainsFunc(s.Stores, func(store member.StoreStatus) bool {
		return store.Full && store.Node == s.Self && store.Path == dir
	})
}
