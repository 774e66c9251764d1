package nfs4

import (
	"bytes"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// Linux finds the file of a callback by its handle, so that must have the export's scope.
func TestExportCallbackHandles(t *testing.T) {
	for _, kind := range []string{"read", "write", "sealed", "lock"} {
		t.Run(kind, func(t *testing.T) { bubble.Test(t, func(t *testing.T) { testExportCallback(t, kind) }) })
	}
}

func testExportCallback(t *testing.T, kind string) {
	x, reg := newExportTree(t), newRegistry()
	x.export("/main/p/a *(rw)", "/main/p/b *(rw)")
	seals := &sealedFS{FS: x.mem}
	cb, calls := &cbClient{slots: map[uint32]uint32{}}, make(chan []byte, 64)
	program := cb.program()
	program.Handler = oncrpc.HandlerFunc(func(call *oncrpc.Call, e *xdr.Encoder) oncrpc.AcceptStat {
		args, before := *call.Args, cb.executed()
		stat := cb.serve(call, e)
		if cb.executed() > before {
			calls <- bytes.Clone(args.FixedOpaque(args.Remaining()))
		}
		return stat
	})
	start := func() *rig {
		r := newRig(t, func(c *Config) {
			delegates(c)
			x.configure(c)
			reg.with(c)
			c.FS, c.DelegateWrite, c.DelegateSealed = seals, true, true
		})
		r.callbacks = []oncrpc.Program{program}
		r.run()
		return r
	}
	s := start().newSession("a")
	failover := func(sid state.Stateid) {
		s.r.p.Abandon()
		s.r = start()
		s.wire = s.r.dial()
		s.compound(bindOp(s.id, proto.CDFCForeOrBoth)).is(proto.OK)
		s.ends(proto.OK, testStateids(sid))
	}
	dir := x.mem.AppendHandle(nil, x.files["/main/p/a"])
	fh := s.existing(dir, "new")
	switch kind {
	case "read", "write":
		if kind == "read" {
			s.mustDelegate(dir, "new", fh)
		} else {
			failover(s.mustWrite(dir, "new", fh))
		}
		s.r.newSession("b").ends(proto.ErrDelay, putfh(fh), writeByte)
	case "sealed":
		seals.index.Store(1)
		failover(s.mustDelegate(dir, "new", fh))
		watcher{s.r.p}.Unsealing(vfs.SealID{Index: 1})
	case "lock":
		b := s.r.newSession("b")
		_, d := b.one(fh, proto.OpLock, lockOp(b, b.mustOpen(dir, openHow{name: "new"}).sid, proto.WriteLt))
		s.ends(proto.ErrDenied, putfh(fh), lockOp(s, s.mustOpen(dir, openHow{name: "new"}).sid, proto.WritewLt))
		b.ends(proto.OK, putfh(fh), unlockOp(state.DecodeStateid(d), 0, 1<<64-1))
	}
	until(t, "a callback arrives", func() bool { return len(calls) > 0 })
	if got := <-calls; len(fh) == len(dir) || !bytes.Contains(got, fh) {
		t.Errorf("callback %x lacks the scoped handle %x", got, fh)
	}
}

func TestExportCopyRecord(t *testing.T) {
	for _, scope := range []vfs.File{{}, {Volume: 1, Ino: 5, Gen: 6}} {
		j := &copyJob{dst: vfs.File{Volume: 1, Ino: 9}, scope: scope}
		record := j.record()
		if got, ok := recordedJob(j.dst, &record); !ok || got.scope != scope {
			t.Errorf("got %+v, %v; want scope %v", got, ok, scope)
		}
	}
}
