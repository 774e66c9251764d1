package lostlocks

import (
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/jobtest"
	"github.com/hawserfs/hawser/nfsd/nlmhost"
)

// A fixture is a volume whose locks belong to one NFSv3 client, and a Reporter.
type fixture struct {
	*jobtest.Volume
	t        *testing.T
	log      strings.Builder
	reporter *Reporter
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{Volume: jobtest.NewVolume(t), t: t}
	f.reporter = NewReporter(slog.New(slog.NewTextHandler(&f.log, nil)))
	f.do(volume.Format{HashKey: [16]byte{1}, Mode: 0o755, Class: cluster.Class{Copies: 1}})
	t.Cleanup(func() { f.do(volume.ReleaseClient{Client: cluster.FirstNLMClient}) }) // the locks have no writer
	return f
}

func (*fixture) Name() string { return "main" }

func (f *fixture) do(c fsm.Body) {
	f.t.Helper()
	if _, err := f.Apply(c, func(uint64) fsm.Envelope { return fsm.Envelope{Kind: c.Kind(), Time: f.Now()} }); err != nil {
		f.t.Fatalf("%T: %v", c, err)
	}
}

// newLock creates a file, and returns a lock that is not taken yet.
func (f *fixture) newLock(name string) volume.Lock {
	f.do(volume.Create{Dir: cluster.RootIno, Name: name, Type: cluster.TypeRegular, Gen: 1})
	e, _ := f.View().Lookup(cluster.RootIno, name)
	owner := nlmhost.Owner{Addr: netip.MustParseAddr("198.51.100.1"), Name: "host"}
	return volume.Lock{Ino: e.Ino, Owner: volume.LockOwner{1}, Client: cluster.FirstNLMClient, Wire: owner.Encode()}
}

func (f *fixture) wantLogged(text string, times int) {
	f.t.Helper()
	if got := strings.Count(f.log.String(), text); got != times {
		f.t.Errorf("%q was logged %d times, want %d:\n%s", text, got, times, &f.log)
	}
}

// TestReportsAreBounded releases a client with two locks in each of too many files, and then does so again without a
// budget. Each report must name maxFiles files once, and the second must add only one event, which refers to the log.
func TestReportsAreBounded(t *testing.T) {
	f := newFixture(t)
	for i := range maxFiles + 2 {
		l := f.newLock(fmt.Sprint("f", i))
		f.do(l)
		l.Start, l.End = 5, 5
		f.do(l)
	}
	f.reporter.budget = rate.NewLimiter(0, maxFiles+1)
	f.reporter.Releasing(registry.View{}, f, cluster.FirstNLMClient+1)
	for range 2 {
		f.reporter.Releasing(registry.View{}, f, cluster.FirstNLMClient)
	}
	f.wantLogged("at 198.51.100.1", 2*(maxFiles+1))
	f.wantLogged("file=/main/f0", 2)
	f.wantLogged("further files in /main", 2)
	f.wantLogged("event=client", maxFiles+2)
	f.wantLogged("more locks are lost", 1)
}

// TestOnlyUnreclaimedLocksAreReported leaves the notes of three locks. The first has been reclaimed under another digest,
// another process has locked the second, and the owner of the third has only another range. The last two must be reported.
func TestOnlyUnreclaimedLocksAreReported(t *testing.T) {
	f := newFixture(t)
	reclaimed, taken, free := f.newLock("reclaimed"), f.newLock("taken"), f.newLock("free")
	for _, l := range []volume.Lock{reclaimed, taken, free} {
		dropped := volume.LockInfo{Owner: volume.LockOwner{2}, Client: l.Client, Wire: l.Wire}
		f.do(volume.PutState{Ino: l.Ino, State: dropped.Note()})
	}
	free.Start, free.End = 5, 5
	f.do(free)
	taken.Wire = nlmhost.Owner{SVID: 1}.Encode()
	f.do(reclaimed)
	f.do(taken)
	f.reporter.Unreclaimed(registry.View{}, f)
	f.wantLogged("at 198.51.100.1", 2)
	f.wantLogged("file=/main/taken", 1)
	f.wantLogged("file=/main/free", 1)
}
