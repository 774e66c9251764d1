package conformance

import (
	"context"
	"net"
	"os"
	"regexp"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/nfsd/nfs4/nfs4test"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/tools/loopback"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/memfs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// serve serves an in-memory file system and returns its address.
func serve(t *testing.T) string {
	t.Helper()
	p, err := nfs4test.New(nfs4.Config{
		FS:       memfs.New(memfs.Options{Class: cluster.Class{Consistency: cluster.Relaxed, Copies: 1}}),
		Delegate: func(vfs.Volume) bool { return true }, ServerOwner: "test", Scope: "test", Lease: 5 * time.Second,
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	if err := p.Start(ctx); err != nil {
		t.Fatal(err)
	}
	srv := oncrpc.NewServer(oncrpc.Config{
		Programs:  []oncrpc.Program{{Number: proto.Program, MinVersion: 4, MaxVersion: 4, Handler: p}},
		MaxRecord: 2 << 20,
	})
	ln, err := net.Listen("tcp", loopback.Any())
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{}, 2)
	go func() { _ = srv.Serve(ln); done <- struct{}{} }()
	go func() { p.Run(ctx); done <- struct{}{} }()
	t.Cleanup(func() {
		srv.Close()
		cancel()
		<-done
		<-done
	})
	return ln.Addr().String()
}

// TestConformance checks this project's server against every rule, and treats a skip as a
// failure. CONFORMANCE_RUN selects a subset.
func TestConformance(t *testing.T) {
	addr := serve(t)
	// The cases mostly wait for leases to expire, so all versions run at once.
	var wg sync.WaitGroup
	for minor := range uint32(3) {
		cfg := Config{Addr: addr, Dir: "main", Minors: []uint32{minor}}
		if e := os.Getenv("CONFORMANCE_RUN"); e != "" {
			cfg.Run = regexp.MustCompile(e)
		}
		cfg.Report = func(r Result) {
			if r.Outcome != Passed {
				t.Error(r.String())
			}
		}
		wg.Go(func() {
			rep, err := Run(context.Background(), cfg)
			if err != nil {
				t.Error(err)
				return
			}
			t.Logf("NFSv4.%d: %d passed, %d failed, %d skipped", minor, rep.Passed, rep.Failed, rep.Skipped)
		})
	}
	wg.Wait()
}
