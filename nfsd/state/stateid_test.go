package state

import (
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/vfs"
)

// TestStateidDerivationIsStable compares stateids with fixed values. The next front-end, which may run another release,
// must derive the same stateid for a retry, and must accept the MAC of its predecessor.
func TestStateidDerivationIsStable(t *testing.T) {
	m, c := newManager(), &Client{ID: 0x0102030405060708, Slot: 9, Verifier: 1}
	for f, want := range map[vfs.File]string{
		{Volume: 2, Ino: 5, Gen: 7}:              "1100092f444af371f507c429",
		{Volume: 2, Ino: 5, Gen: 7, Snapshot: 3}: "1100092f444af371f56de7b0",
	} {
		got := fmt.Sprintf("%x", m.NewOther(c, KindOpen, modeR, []byte("owner"), f, []byte("salt")))
		if got != want {
			t.Errorf("the stateid for %+v is %s, want %s", f, got, want)
		}
	}
}

// TestStateidIsGenuineForItsClientAndFile presents stateids for other clients and files. Only the client that was given one
// must pass, and only for that file, unless the file did not exist yet.
func TestStateidIsGenuineForItsClientAndFile(t *testing.T) {
	m, c, f := newManager(), &Client{ID: 10, Slot: 1}, vfs.File{Volume: 2, Ino: 5, Gen: 7}
	open := m.NewOther(c, KindOpen, modeR, nil, f, nil)
	for _, k := range []struct {
		name  string
		c     *Client
		other vfs.StateID
		f     vfs.File
		want  bool
	}{
		{"its own", c, open, f, true},
		{"another id", &Client{ID: 11, Slot: 1}, open, f, false},
		{"another slot", &Client{ID: 10, Slot: 2}, open, f, false},
		{"another volume", c, open, vfs.File{Volume: 3, Ino: 5, Gen: 7}, false},
		{"another inode", c, open, vfs.File{Volume: 2, Ino: 6, Gen: 7}, false},
		{"another generation", c, open, vfs.File{Volume: 2, Ino: 5, Gen: 8}, false},
		{"a snapshot", c, open, f.At(3), false},
		{"the open of a create", c, m.NewOther(c, KindCreate, modeW, nil, f, nil), f, true},
		{"the delegation of a create", c, m.CreatedOther(c, modeW, false, nil), f, true},
	} {
		got := m.Genuine(k.c, Stateid{1, k.other}, k.f)
		if got != k.want {
			t.Errorf("%s: genuine is %v", k.name, got)
		}
	}
}

// TestStateidPromisesRecordedSeqid checks that only the NFSv4.1 opens of live files promise a recorded seqid.
func TestStateidPromisesRecordedSeqid(t *testing.T) {
	for i, k := range []struct {
		kind     Kind
		minor    uint32
		snapshot vfs.SnapshotID
		want     bool
	}{
		{KindOpen, 1, 0, true},
		{KindCreate, 2, 0, true},
		{KindLock, 1, 0, false},
		{KindOpen, 0, 0, false},
		{KindOpen, 1, 3, false},
	} {
		m := New(Config{})
		other := m.NewOther(&Client{Minor: k.minor}, k.kind, modeR, nil, vfs.File{Ino: 5, Snapshot: k.snapshot}, nil)
		got := seqRecorded(other)
		if got != k.want {
			t.Errorf("case %d: the promise is %v", i, got)
		}
	}
}

// TestStateidAvoidsCollision derives a stateid that is already in the table. A retry must get that stateid again, while a
// request of another client or for another file must get a free one. The search must end even if no nonce is free.
func TestStateidAvoidsCollision(t *testing.T) {
	c, f := &Client{ID: 10, Slot: 1}, vfs.File{Volume: 2, Ino: 5}
	for _, k := range []struct {
		name   string
		kind   Kind
		holder stateEntry
		same   bool
	}{
		{"a retry", KindOpen, stateEntry{client: c, file: f}, true},
		{"the retry of a create", KindCreate, stateEntry{client: c, file: f}, true},
		{"another file", KindOpen, stateEntry{client: c, file: vfs.File{Volume: 2, Ino: 6}}, false},
		{"another client", KindOpen, stateEntry{client: &Client{}, file: f}, false},
	} {
		m := newManager()
		taken := m.NewOther(c, k.kind, modeR, nil, f, nil)
		m.table.put(taken, &k.holder)
		got := m.NewOther(c, k.kind, modeR, nil, f, nil)
		if (got == taken) != k.same {
			t.Errorf("%s: %x after %x", k.name, got, taken)
		}
	}

	m := newManager()
	var last vfs.StateID
	for try := range 256 {
		last = vfs.StateID{byte(KindOpen) << 4, 0, 1}
		nonce, owner := m.keyed('n', c.ID, nil, nil, []byte{byte(try)}), m.ownerHash(c, nil, 0)
		copy(last[nonceAt:], nonce[:])
		copy(last[ownerAt:], owner[:])
		mac := m.mac(c, &last, f)
		copy(last[macAt:], mac[:])
		m.table.put(last, &stateEntry{})
	}
	got := m.NewOther(c, KindOpen, 0, nil, f, nil)
	if got != last {
		t.Errorf("without a free nonce: %x, want %x", got, last)
	}
}
