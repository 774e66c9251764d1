package doctor

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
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
	// Load reads the configuration again, as the next start would, and returns its error.
	Load func() error

	found atomic.Pointer[findings]
}

// Run checks the machine until ctx ends. A file system that hangs can block it beyond that.
func (w *Watch) Run(ctx context.Context) {
	for pause := time.Second; wait.Sleep(ctx, pause); {
		pause = watchEvery
		if w.check(ctx) {
			pause = recheckEvery
		}
	}
}

// check checks the machine once, and reports whether it has a problem.
func (w *Watch) check(ctx context.Context) bool {
	var f findings
	for _, d := range directories(w.Conf) {
		d.diskFacts, d.err = inspectDisk(d.path)
		if d.err == nil {
			f = append(f, reviewFileSystem(w.Conf, d)...)
		} else if d.setting == cacheDir { // the server's own writes test the other directories
			f = append(f, reviewUnwritable(d)...)
		}
	}
	if err := w.Load(); err != nil {
		f = append(f, reviewUnloadable(err)...)
	}
	f = append(f, checkSecrets(ctx, w.Conf, "")...)
	// A process that has no descriptor left sees no interface at all.
	if subnets := localSubnets(); len(subnets) > 0 {
		f = append(f, reviewAddresses(w.Conf, subnets)...)
	}
	w.found.Store(&f)
	return slices.ContainsFunc(f, func(x Finding) bool { return x.Severity == Error && !x.risk })
}

// Annotate adds the errors of the last check to a status, and those of the cluster's security.
// It does not block.
func (w *Watch) Annotate(s *api.Status, exports []api.Export) {
	var f findings
	if found := w.found.Load(); found != nil {
		f = *found
	}
	if s.Cluster.Member {
		f = slices.Concat(f, reviewPeerTLS(s.Cluster), reviewExports(exports, slices.Contains(w.Conf.NFS.Sec, "sys")))
	}
	self := string(s.Cluster.Self)
	for _, x := range f {
		text := x.Message
		if x.Remedy != "" {
			text += "; " + x.Remedy
		}
		switch {
		case x.Severity != Error:
		case x.risk:
			s.Risks = append(s.Risks, text)
		default:
			s.Cluster.Report(problem.CheckFailed.New(self, "node %s fails the %s check: %s", self, x.Check, text))
		}
	}
}
