package state

import (
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestUnrestorableStateidsAreNoted notes stateids after Learn. TEST_STATEID must report those that may be the client's and were
// not restored, until the bounded list starts again. No other stateid must be noted.
func TestUnrestorableStateidsAreNoted(t *testing.T) {
	r := loadedOpenRig(t, rigV41)
	r.m.NoteUnrestorable(r.c, r.revive("restored"))
	r.m.NoteUnrestorable(r.c, r.withClient("other").open("o", modeR, 0))
	r.m.NoteUnrestorable(r.c, Anonymous)
	rigWant(r, "the noted stateids", len(r.c.unrestorable), 0)

	first := Stateid{1, r.request("o", modeW, 0).Other}
	rigWant(r, "a stateid before it is noted", r.m.Test(r.c, first), proto.OK)
	numbered := func(i int) Stateid {
		sid := first
		sid.Other[macAt] ^= byte(i >> 8)
		sid.Other[macAt+1] ^= byte(i)
		return sid
	}
	for i := range maxUnrestorable {
		r.m.NoteUnrestorable(r.c, numbered(i))
	}
	rigWant(r, "the first stateid of a full list", r.m.Test(r.c, first), proto.ErrBadStateid)
	r.m.NoteUnrestorable(r.c, numbered(maxUnrestorable))
	rigWant(r, "the first stateid after one more", r.m.Test(r.c, first), proto.OK)
	rigWant(r, "the last stateid", r.m.Test(r.c, numbered(maxUnrestorable)), proto.ErrBadStateid)
}

// TestUnrestorableWriteAccess refuses I/O for lack of access. TEST_STATEID must then fail only if a WRITE was refused to an open
// that was restored without a record, because only such an open can have lost its access.
func TestUnrestorableWriteAccess(t *testing.T) {
	r, v40 := loadedOpenRig(t, rigV41), loadedOpenRig(t, rigV40)
	unrecordedWriter, st := v40.m.Open(v40.c, new(v40.request("o", modeW, 0)), false)
	r.ok("Open", st)
	for _, k := range []struct {
		name   string
		r      *openRig
		sid    Stateid
		access uint32
		want   proto.Status
	}{
		{"a WRITE without a record", r, r.revive("revived"), modeW, proto.ErrBadStateid},
		{"a WRITE with a record", r, r.restore("recorded", modeR, 0, issue{}), modeW, proto.OK},
		{"a WRITE through a new open", r, r.open("new", modeR, 0), modeW, proto.OK},
		{"a READ", v40, unrecordedWriter.Stateid, modeR, proto.OK},
	} {
		rigWant(r, k.name, k.r.use(k.sid, k.access), proto.ErrOpenmode)
		rigWant(r, "TEST_STATEID after "+k.name, k.r.m.Test(k.r.c, k.sid), k.want)
	}
}
