package faulttest

import (
	"context"
	"fmt"
	"net/netip"
	"path"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/wait"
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
		l := w.newLedger(name, w.create(nfs, dir, name, 0), 4<<10)
		witness := w.startWitness(w.c.floating[(i+1)%len(w.c.floating)], w.version(i), l)
		w.startUnstableWriter(addr, w.version(i), l, witness)
	}
	w.startDelegationHolder(dir)
	if w.c.level == 0 { // at an earlier level, the state machine does not guard commits
		w.startRetriedTasks(nfs, dir)
	}
}

// startRetriedTasks starts tasks that each append one entry to a ledger. A task's first attempt writes an end mark in the place of
// the entry, and dies: it neither commits nor resends that. The second attempt uses another address. The ledger's audit finds
// any first attempt that has landed later. There are several ledgers, because a node stops buffering a file that keeps losing data.
func (w *workload) startRetriedTasks(nfs *client.Client, dir client.FH) {
	var ledgers []*ledger
	for i := range 4 {
		name := fmt.Sprint("ledger ", i, " of the retried tasks")
		ledgers = append(ledgers, w.newLedger(name, w.create(nfs, dir, name, 0), blockSizes[i%2]))
	}
	addrs := shuffled(w.c.rng, w.c.floating)
	first := w.newSpecialist("dying writer", addrs[0], nil)
	second := w.newSpecialist("successor of a dying writer", addrs[len(addrs)-1], nil)
	first.version, second.version = w.version(0), w.version(1)
	w.run(first, func(ctx context.Context) {
		defer second.close()
		for task := 0; ctx.Err() == nil; task++ {
			l, n := ledgers[task%len(ledgers)], task/len(ledgers)
			// The end mark is what step n-1 has written, so any doubt is about that step.
			first.sendStep(ctx, l.name, &l.count, n-1, func(ctx context.Context) error {
				return errOf(first.calls.write(ctx, target{fh: l.fh}, l.offset(n), filled(endMark, l.width), proto.Unstable))
			})
			first.pause(ctx, time.Second)
			if first.rng.IntN(2) == 0 {
				second.appendTo(ctx, l, n)
			} else {
				second.appendUnstably(ctx, l, n, n+1)
			}
			if first.rng.IntN(2) == 0 { // another client of the first node forestalls the timer
				first.insist(ctx, "COMMIT of "+l.name, func(ctx context.Context) error { return errOf(first.calls.commit(ctx, l.fh)) })
			}
		}
	})
}

// startWitness starts a client that checks the size of a relaxed ledger whenever the result is notified.
// It must see what has been committed. It learns nothing from a larger size, which may include unstable data.
func (w *workload) startWitness(addr netip.Addr, v version, l *ledger) wait.Signal {
	m, wake := w.newSpecialist("witness of commits", addr, nil), wait.NewSignal()
	m.version = v
	size := m.readSize(l)
	committed := func(ctx context.Context, known int) (int, error) {
		entries, err := size(ctx, known)
		return min(entries, known), err
	}
	w.run(m, func(ctx context.Context) {
		for m.read(ctx, "GETATTR of "+l.name, &l.count, committed) {
			await(ctx, wake, 2*idlePause)
		}
	})
	return wake
}

// startUnstableWriter starts a client that appends to a ledger with unstable writes and COMMIT, and
// sometimes with a stable write. It then notifies the witness.
func (w *workload) startUnstableWriter(addr netip.Addr, v version, l *ledger, witness wait.Signal) {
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
			if m.rng.IntN(3) == 0 {
				m.appendTo(ctx, l, end)
				end++
			}
			witness.Notify()
			m.pause(ctx, 20*time.Millisecond) // the witness must not see the next writes instead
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
