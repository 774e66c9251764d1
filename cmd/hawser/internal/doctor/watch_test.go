package doctor

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/health"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
)

// A server is what a Watch looks at.
type server struct {
	Watch
	status  api.Status
	exports []api.Export
}

// A counterpart says how one of doctor's errors appears in health. Exactly one way is set.
type counterpart struct {
	cause func(*server) // makes a Watch find it
	text  string        // which health must then show

	kind   problem.Kind // a component of the server reports it
	exempt string       // why it needs no report
}

// counterparts has, for each function, an entry for each error that it can report.
var counterparts = map[string][]counterpart{
	"reviewUnloadable": {{text: "unknown key", cause: func(s *server) { s.Load = func() error { return errors.New("unknown key") } }}},
	"reviewUnwritable": {{text: "cannot write to", cause: func(s *server) { s.Conf.Cache.Disk = "/dev/null/cache" }}},
	"reviewFileSystem": {
		{text: "does not exist", cause: func(s *server) { s.Conf.Cache.Disk = filepath.Join(s.Conf.Node.Data, "cache") }},
		{text: "/dev/shm (node.disks) is in memory", cause: func(s *server) { s.Conf.Node.Disks = []string{"/dev/shm"} }},
		{text: "would not make room", cause: useBtrfs},
	},
	"reviewAddresses": {
		{text: "no interface absent0", cause: func(s *server) { s.Conf.Addresses.Interface = "absent0" }},
		{text: "none of this machine's subnets", cause: func(s *server) { s.Conf.Addresses.Floating = []string{"2001:db8:dead::50/64"} }},
	},
	"reviewUnchecked": {{text: "cannot check", cause: func(s *server) { s.Conf.NFS.Keytab = filepath.Join(s.Conf.Node.Data, "keytab") }}},
	"reviewPeerTLS":   {{text: "peer port", cause: func(s *server) { s.status.Cluster.PeerTLS = "off" }}},
	"reviewExports":   {{text: "any host write", cause: func(s *server) { s.exports = []api.Export{{Path: "/", Clients: []string{"*(rw)"}}} }}},
	"reviewSpace":     {{text: "within store.reserve", cause: useUpReserve}},
	"reviewClocks":    {{kind: problem.ClockOffset}},
	"reviewStatus":    {{exempt: "it repeats health"}},

	"reviewCredentials": {{text: "failed to load nfs.tls_cert", cause: func(s *server) { s.Conf.NFS.TLSCert = "/dev/null" }}},
	"checkCredentials":  {{kind: problem.CertificateInvalid}},
	"checkServer": {
		{exempt: "health is critical if the server does not answer"}, {exempt: "or if it answers with an error"}, {kind: problem.NodeDataMissing},
	},

	"checkFreePorts":     {{exempt: "the server is not running"}},
	"reviewFstab":        {{exempt: "the server does not start"}},
	"Mount":              {{exempt: "it runs on a client"}, {exempt: "it runs on a client"}},
	"checkMountedServer": {{exempt: "it runs on a client"}},
	"reviewSafety":       {{exempt: "it runs on a client"}},
}

// useBtrfs gives the server a store on a file system that keeps the space of holes.
func useBtrfs(s *server) {
	s.Conf.Node.Disks = []string{s.Conf.Node.Data}
	s.inspect = func(string) (diskFacts, error) { return diskFacts{keepsSpace: true}, nil }
}

// useUpReserve gives the server a store on a file system that has less space than the reserve.
func useUpReserve(s *server) {
	s.Conf.Node.Disks = []string{s.Conf.Node.Data}
	s.Conf.Store.Reserve = 1 << 60
}

// TestEveryErrorHasACounterpart counts the errors in the source of each check. One that is missing
// from counterparts would be unknown to health.
func TestEveryErrorHasACounterpart(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	got, want := map[string]int{}, map[string]int{}
	for _, name := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && countErrors(fn.Body) > 0 {
				got[fn.Name.Name] += countErrors(fn.Body)
			}
		}
	}
	for name, list := range counterparts {
		want[name] = len(list)
	}
	if !maps.Equal(got, want) {
		t.Errorf("the checks have the errors\n%v, but health has counterparts for\n%v", got, want)
	}
}

// countErrors counts the uses of the severity Error other than in comparisons.
func countErrors(root ast.Node) (count int) {
	ast.Inspect(root, func(node ast.Node) bool {
		switch x := node.(type) {
		case *ast.BinaryExpr:
			return x.Op != token.EQL && x.Op != token.NEQ
		case *ast.SelectorExpr:
			count += countErrors(x.X)
			return false
		case *ast.Ident:
			if x.Name == "Error" {
				count++
			}
		}
		return true
	})
	return count
}

// TestWatchShowsErrorsInHealth causes each error that a Watch finds. Health must show it only then,
// and must stay OK if it is a risk.
func TestWatchShowsErrorsInHealth(t *testing.T) {
	for _, c := range slices.Concat(slices.Collect(maps.Values(counterparts))...) {
		if c.cause == nil {
			continue
		}
		s := &server{Conf: conf.Default(), Load: func() error { return nil }}
		s.Conf.Node.Data = t.TempDir()
		s.status.Cluster = member.Status{Self: "n1", Member: true, PeerTLS: "required"}
		assess := func() health.Report {
			status := s.status
			s.check()
			s.Annotate(&status, s.exports)
			return health.Assess(status)
		}
		shows := func(texts []string) bool { return strings.Contains(strings.Join(texts, "\n"), c.text) }
		if r := assess(); r.Status != problem.OK || shows(r.Risks) {
			t.Errorf("without %q, health is %+v", c.text, r)
		}
		c.cause(s)
		r := assess()
		asRisk, asProblem := shows(r.Risks) && r.Status == problem.OK, shows(r.Problems) && r.Status == problem.Warning
		if !asRisk && !asProblem {
			t.Errorf("with %q, health is %+v", c.text, r)
		}
	}
}

// problems returns what a Watch adds to the problems of a status.
func (w *Watch) problems() string {
	var status api.Status
	w.Annotate(&status, nil)
	return strings.Join(status.Cluster.Problems, "\n")
}

// TestWatchFindsUnwritableDirectories gives the server a store and a cache in which no file can be created.
func TestWatchFindsUnwritableDirectories(t *testing.T) {
	w := &Watch{Conf: conf.Default(), Load: func() error { return nil }}
	w.Conf.Node.Data, w.Conf.Node.Disks, w.Conf.Cache.Disk = t.TempDir(), []string{"/dev/null/store"}, "/proc"
	w.check()
	for _, want := range []string{"cannot write to /dev/null/store", "cannot write to /proc"} {
		if got := w.problems(); !strings.Contains(got, want) {
			t.Errorf("the problems are %q, want %q", got, want)
		}
	}
}

// TestWatchReportsFullStoreOnce checks that a used-up reserve is a problem unless that very store
// already reports that it is full.
func TestWatchReportsFullStoreOnce(t *testing.T) {
	s := &server{Conf: conf.Default(), Load: func() error { return nil }}
	s.Conf.Node.Data = t.TempDir()
	useUpReserve(s)
	s.check()
	for store, want := range map[member.StoreStatus]int{
		{Node: "n1", Path: s.Conf.Node.Data}:             1,
		{Node: "n1", Path: s.Conf.Node.Data, Full: true}: 0,
		{Node: "n2", Path: s.Conf.Node.Data, Full: true}: 1,
		{Node: "n1", Path: "/another", Full: true}:       1,
	} {
		status := api.Status{Cluster: member.Status{Self: "n1", Stores: []member.StoreStatus{store}}}
		s.Annotate(&status, nil)
		if got := status.Cluster.Problems; len(got) != want {
			t.Errorf("with the store %+v, the problems are %q, want %d", store, got, want)
		}
	}
}

// TestWatchReportsHungCheck lets a check hang, as on a frozen file system. That must be a problem
// from the time at which doctor would give up, until the check ends.
func TestWatchReportsHungCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		thaw := make(chan error)
		w := &Watch{Conf: conf.Default(), Load: func() error { return <-thaw }}
		w.Conf.Node.Data = t.TempDir()
		go w.check()
		for _, want := range []bool{false, true} {
			time.Sleep(stepTimeout * 3 / 4)
			if got := w.problems(); strings.Contains(got, "no response") != want {
				t.Errorf("the problems are %q; want a hang: %t", got, want)
			}
		}
		close(thaw)
		synctest.Wait()
		if got := w.problems(); got != "" {
			t.Errorf("afterwards, the problems are %q", got)
		}
	})
}
