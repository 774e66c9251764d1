package nfs4

import (
	"encoding/binary"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestRollCallOfOldRelease takes over a client in each step of a roll call of release 0.4, and lets it open a file.
// A summoned client must keep its open and its lock. Those of a predecessor must be released.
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

			record := w.reg.records[old]
			binary.BigEndian.PutUint32(record, binary.BigEndian.Uint32(record)|flag)
			if flag == hasPredecessor {
				holder.clientID += 10
				w.reg.records[holder.clientID] = binary.BigEndian.AppendUint64(record, old)
				delete(w.reg.records, old)
			}
			w.takeover(holder, rival)
			w.r.wantRecordedOpen(other.fh, flag == summoned)
			want := proto.OK
			if flag == summoned {
				want = proto.ErrDenied
			}
			_, st = rival.lock(file.fh, lockArgs{kind: proto.WriteLt, len: 10, owner: "p", sid: contested.sid})
			w.want("the rival's lock", st, want)
			holder.mustOpen(root, how)
		})
	}
}
