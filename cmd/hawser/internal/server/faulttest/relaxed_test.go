package faulttest

import (
	"context"
	"fmt"
	"net/netip"
	"path"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// startRelaxed creates a relaxed directory in parent, which has the given path, and starts its clients.
func (w *workload) startRelaxed(nfs *client.Client, parent client.FH, parentPath string) {
	const name = "relaxed"
	dir := w.mkdir(nfs, parent, name)
	class := api.Class{Path: path.Join(parentPath, name), Consistency: "relaxed"}
	w.c.must(errOf(w.c.inPool(w.c.pool)[0].node.Backend().SetClass(w.c.ctx(), class)))
	for i, addr := range w.c.floating {
		name := fmt.Sprint("the relaxed ledger of ", addr)
		w.startUnstableWriter(addr, w.version(i), w.newLedger(name, w.create(nfs, dir, name, 0), 4<<10))
	}
	w.startDelegationHolder(dir)
}

// startUnstableWriter starts a client that appends to a ledger with unstable writes and COMMIT.
func (w *workload) startUnstableWriter(addr netip.Addr, v version, l *ledger) {
	m := w.newSpecialist("writer of unstable data", addr, nil)
	m.version = v
	committed := w.duties.expect("committed unstable writes")
	w.run(m, func(ctx context.Context) {
		for first := 0; ; {
			end := first + 1 + m.rng.IntN(3)
			if !m.appendUnstably(ctx, l, first, end) {
				return
			}
			committed()
			first = end
		}
	})
}

// appendUnstably writes some entries, and commits them after a pause in which a fault may come.
// Like Linux, it writes them again if the verifier has changed. It reports false if ctx ends first.
func (m *mount) appendUnstably(ctx context.Context, l *ledger, first, end int) bool {
	for pause := 3 * time.Second; ctx.Err() == nil; pause = 2 * time.Millisecond {
		verifiers := map[uint64]bool{}
		for n := first; n < end; n++ {
			m.sendStep(ctx, l.name, &l.count, n, func(ctx context.Context) error {
				verifier, err := m.calls.write(ctx, target{fh: l.fh}, l.offset(n), l.entry(n), proto.Unstable)
				verifiers[verifier] = true
				return err
			})
		}
		m.pause(ctx, pause)
		done := m.insist(ctx, "COMMIT of "+l.name, func(ctx context.Context) error {
			verifier, err := m.calls.commit(ctx, l.fh)
			verifiers[verifier] = true
			return err
		})
		if done && len(verifiers) == 1 {
			l.learn(end)
			return true
		}
	}
	return false
}
