package nfs4

import (
	"encoding/binary"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestRollCallOfOldRelease takes over a client in each step of a roll call of release 0.4, and lets it reclaim. Its lock
// must exclude a rival throughout. A summons must leave its record at once, and a predecessor's state at RECLAIM_COMPLETE.
func TestRollCallOfOldRelease(t *testing.T) {
	const summoned, hasPredecessor = 1 << 15, 1 << 16
	for name, flag := range map[string]uint32{"summoned": summoned, "reclaiming": hasPredecessor} {
		t.Run(name, func(t *testing.T) {
			w := newRecoveredWorld(t)
			holder, rival := w.r.mount(w.r.dial(), "holder", 1), w.r.newSession("rival")
			root, old := holder.root(), holder.clientID
			how := openHow{create: true, name: "f", owner: "o", access: proto.ShareAccessBoth}
			file, contested := holder.mustOpen(root, how), rival.mustOpen(root, how)
			how.name = "g"
			other := holder.mustOpen(root, how)
			lock := lockArgs{kind: proto.WriteLt, len: 10, owner: "p", sid: file.sid}
			_, st := holder.lock(file.fh, lock)
			w.want("the lock", st, proto.OK)
			wantExcluded := func() {
				t.Helper()
				_, st := rival.lock(file.fh, lockArgs{kind: proto.WriteLt, len: 10, owner: "p", sid: contested.sid})
				w.want("the rival's lock", st, proto.ErrDenied)
			}

			record := w.reg.records[old]
			binary.BigEndian.PutUint32(record, binary.BigEndian.Uint32(record)|flag)
			if flag == hasPredecessor {
				holder.clientID += 10
				w.reg.records[holder.clientID] = binary.BigEndian.AppendUint64(record, old)
				delete(w.reg.records, old)
			}
			w.takeover(holder, rival)
			if binary.BigEndian.Uint32(w.reg.records[holder.clientID])&summoned != 0 {
				t.Error("the summons is still stored")
			}
			wantExcluded()
			holder.mustOpen(file.fh, openHow{owner: "reader", access: proto.ShareAccessRead, claim: proto.ClaimPrevious})
			lock.sid, lock.reclaim = holder.mustOpen(file.fh, reclaimOpen).sid, true
			_, st = holder.lock(file.fh, lock)
			w.want("the reclaim of the lock", st, proto.OK)
			holder.do(reclaimComplete()).is(proto.OK)
			wantExcluded()
			w.r.wantRecordedOpen(other.fh, flag == summoned)
			_, st = holder.tryOpen(other.fh, reclaimOpen)
			w.want("a later reclaim", st, proto.ErrNoGrace)
		})
	}
}
