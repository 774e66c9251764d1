package state

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// All OPENs of one file by one owner must return the same stateid, with consecutive seqids (RFC
// 8881 §8.2.2), also across a failover. Linux takes a different stateid to mean that the server
// has lost the open. It then reopens the file, and may send a CLOSE for it meanwhile. With
// NFSv4.0 it also gives up the file's locks. With later versions, it waits 5 s for a seqid that
// is not the next one. So the next front-end continues an open as follows:
//
//   - NFSv4.0 keeps its stateid, with a seqid beyond all earlier ones. An open without a record
//     has a stateid that depends only on its owner and file, so any front-end can derive it.
//   - In later versions, an open that has a record or a lock keeps its stateid, and its seqid is
//     recorded too (flagSeqRecorded). If it predates release 0.3, the seqid jumps instead.
//   - Any other open is read-only and has no locks. It gets a new stateid, because recording its
//     seqid would cost every reader a commit. See reopenTime.

// flagSeqRecorded, above the share access in an open's stateid, promises that the open's seqid
// is in its record while it has a record or a lock state. If none is recorded, the seqid is 1.
const flagSeqRecorded = 0x04

// seqRecorded reports whether the stateid of an open has flagSeqRecorded.
func seqRecorded(other vfs.StateID) bool { return other[0]&flagSeqRecorded != 0 }

// reopenTime is how long, in nanoseconds, a client gets to reopen a file after an OPEN may have
// replaced its stateid. Until then, one program's CLOSE could release a lock that another has just
// taken. It applies only to a client that tests replaced stateids, which shows that it takes them
// for lost. Linux does so before the program's open returns.
const reopenTime = cluster.Time(10e9)

// An issue is a seqid of an open, and the request that was answered with it.
type issue struct {
	seq     uint32
	request uint32 // from requestOf for an OPEN, otherwise 0
}

// requestOf identifies an OPEN by the nonce of the stateid that was derived from it. It is never 0.
func requestOf(a *OpenArgs) uint32 {
	n := a.Other[nonceAt:ownerAt]
	return 1<<24 | uint32(n[0])<<16 | uint32(n[1])<<8 | uint32(n[2])
}

// stamp adds the issue to the record of an open, if its stateid promises that.
func (i issue) stamp(record *vfs.State) {
	if seqRecorded(record.Other) {
		record.Seq, record.Request = i.seq, i.request
	}
}

// An answer is the stateid that an OPEN returns.
type answer struct {
	Stateid
	repeated bool // an earlier execution of the request issued it, so the seqid does not advance
}

// answerOpen chooses the stateid for an OPEN. o is the owner's open, or nil. c.mu is held.
func (m *Manager) answerOpen(c *Client, o *Open, a *OpenArgs) answer {
	if o != nil && a.Recorded && o.startedBy(a) {
		// Create has recorded a stateid without knowing whether the owner has the file open.
		if i := slices.IndexFunc(o.before, func(e earlier) bool { return e.with != 0 }); i >= 0 {
			o.rename(o.before[i].other)
		}
	}
	if o == nil || o.startedBy(a) {
		return m.answerFirst(c, o, a)
	}
	if a.Repeated && seqRecorded(o.other) && a.Access&^o.access == 0 && a.Deny&^o.deny == 0 {
		switch {
		case requestOf(a) == o.last.request:
			return answer{Stateid: Stateid{o.last.seq, o.other}, repeated: true}
		case requestOf(a) == o.restored.request:
			return answer{Stateid: Stateid{o.restored.seq, o.other}, repeated: true}
		case a.Other == o.other:
			return answer{Stateid: Stateid{1, o.other}, repeated: true}
		}
	}
	switch {
	case !o.unknown && !o.lostWrite:
		return answer{Stateid: Stateid{next(o.seq), o.other}}
	case c.v40() != nil:
		return answer{Stateid: Stateid{m.jumpSeq(), o.other}}
	case o.with == 0 && !o.holdsLocks():
		return answer{Stateid: Stateid{1, a.Other}}
	case seqRecorded(o.other):
		return answer{Stateid: Stateid{next(max(o.last.seq, 1)), o.other}}
	}
	return answer{Stateid: Stateid{m.jumpSeq(), o.other}}
}

// answerFirst is answerOpen if no earlier OPEN of the file by the owner is known. o is nil, or
// was restored from the request's own record.
func (m *Manager) answerFirst(c *Client, o *Open, a *OpenArgs) answer {
	mayBeOpen := c.loaded && !a.Created && (o == nil || a.Recorded)
	if c.v40() != nil && (mayBeOpen || !a.Recorded && !mustRecord(a.Access, a.Deny)) {
		// The owner's sequence ids order OPEN and CLOSE, so a closed stateid can be reused.
		return answer{Stateid: Stateid{1, m.NewOther(c, KindOpen, proto.ShareAccessRead, a.Owner, a.File, nil)}}
	}
	return answer{Stateid: Stateid{1, a.Other}}
}

// startedBy reports whether o was restored from the record that the request itself has stored,
// and no other OPEN has been answered with it.
func (o *Open) startedBy(a *OpenArgs) bool {
	return o.unknown && o.other == a.Other && o.last.seq <= 1
}

// jumpSeq returns a seqid beyond those of the identity's previous front-ends.
func (m *Manager) jumpSeq() uint32 { return farSeq + m.cfg.Epoch%1024<<20 }

// applyAnswer gives o the stateid of an answer. c.mu is held.
func (m *Manager) applyAnswer(o *Open, a *OpenArgs, ans answer) {
	switch {
	case ans.repeated && o.unknown:
		o.seq = max(o.last.seq, 1)
	case ans.repeated:
	case ans.Other == o.other && !o.unknown && !older(o.seq, ans.Seq):
		o.bump() // the client has presented a higher seqid since PlanOpen
	default:
		o.rename(ans.Other)
		m.table.put(o.other, &o.stateEntry)
		o.seq = ans.Seq
	}
	if !ans.repeated {
		o.last = issue{o.seq, requestOf(a)}
	}
	if !o.given {
		o.reopenedBy = a.Now + reopenTime
	}
	o.unknown, o.lostWrite, o.given = false, false, true
}

// older reports whether seqid a is older than b (RFC 8881 §8.2.2).
func older(a, b uint32) bool { return int32(a-b) < 0 }

// recordsSeq reports whether every change of o's seqid must be recorded. c.mu is held.
func (o *Open) recordsSeq() bool { return seqRecorded(o.other) && (o.with != 0 || o.locked) }

// overtaken reports whether o's record shows that sid was sent before the reply to an OPEN on a
// previous front-end. c.mu is held.
func (o *Open) overtaken(sid Stateid) bool {
	if !o.unknown || o.last.seq == 0 || sid.Other != o.other || sid.Seq == 0 {
		return false
	}
	if o.last.request == 0 { // an OPEN_DOWNGRADE, whose retry has the previous seqid
		return older(sid.Seq, o.last.seq-1)
	}
	return older(sid.Seq, o.last.seq)
}

// outdated reports whether the client has been given a newer stateid for the open than sid. A
// request that carries sid was sent before that reply, and without a failover it would have an
// old seqid.
func (o *Open) outdated(sid Stateid) bool {
	return sid.Other != o.other && (o.given || o.last.seq != 0)
}

// rename changes the open's current stateid, possibly to an earlier one. c.mu is held.
func (o *Open) rename(to vfs.StateID) {
	if to == o.other {
		return
	}
	i := slices.IndexFunc(o.before, func(e earlier) bool { return e.other == to })
	if i < 0 {
		i = len(o.before)
		o.before = append(o.before, earlier{other: to})
	}
	e := &o.before[i]
	e.other, o.other = o.other, e.other
	e.with, o.with = o.with, e.with
	e.without, o.without = o.without, e.without
	o.last, o.restored = issue{}, issue{}
}

// holdsLocks reports whether a byte range is locked through o. c.mu is held.
func (o *Open) holdsLocks() bool {
	for l := range o.locks {
		if len(l.held) > 0 {
			return true
		}
	}
	return false
}

// PlanLock returns the record, if any, that the open of a new lock state needs for its seqid. The
// caller stores it and calls LockPlanned, with the same exclusion as for PlanOpen.
func (m *Manager) PlanLock(l *Lock) (record vfs.State, needed bool) {
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	o := l.open
	if !seqRecorded(o.other) || o.with != 0 || o.unknown || o.seq == 1 {
		return record, false
	}
	return o.stampedRecord(), true
}

// stampedRecord returns the record of an open that has had none, with its seqid. c.mu is held.
func (o *Open) stampedRecord() vfs.State {
	if !o.unknown && o.last.seq != o.seq {
		o.last = issue{seq: o.seq}
	}
	record := o.record()
	o.last.stamp(&record)
	return record
}

// LockPlanned notes that the record from PlanLock has been stored.
func (m *Manager) LockPlanned(l *Lock) {
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	l.open.with, l.open.without = l.open.access, l.open.deny
}

// record returns the state that records o with its present modes. c.mu is held.
func (o *Open) record() vfs.State {
	return vfs.State{
		Other: o.other, Kind: vfs.StateOpen, Client: o.client.ID,
		Access: uint8(o.access), Deny: uint8(o.deny), Owner: []byte(o.owner),
	}
}
