package registry

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// newGraceFixture is newRecoveryFixture with identity 1 in pool a, and identity 2 in pool b.
func newGraceFixture(t *testing.T) *recoveryFixture {
	f := newRecoveryFixture(t)
	f.do(&PutIdentity{Addr: netip.MustParsePrefix("192.0.2.1/24"), Pool: "a"}, nil)
	f.do(&PutIdentity{Addr: netip.MustParsePrefix("192.0.2.2/24"), Pool: "b"}, nil)
	return f
}

// beginGrace stops volume 1, and returns the index of the latest grace period of pool a.
func (f *recoveryFixture) beginGrace() uint64 {
	f.Helper()
	f.do(&StopVolume{VolumeStep: f.step()}, nil)
	return f.view().Grace("a").Index
}

func (f *recoveryFixture) putClient(identity cluster.IdentityID) {
	f.Helper()
	i, _ := f.view().Identity(identity)
	f.do(&PutClient{Identity: i.ID, Epoch: i.Epoch, ID: cluster.MakeClientID(i.ID, 0, 1), Record: []byte("r")}, nil)
}

func lockHost(identity cluster.IdentityID, number byte) LockHost {
	return LockHost{identity, netip.AddrFrom4([4]byte{192, 0, 2, byte(identity)}), netip.AddrFrom4([4]byte{198, 51, 100, number})}
}

// TestLockHosts lists hosts while a pool's second grace period is open. A host that knows only of the first has
// yet to be told, one that knows of neither has missed the first, and those of another pool do not count.
func TestLockHosts(t *testing.T) {
	f := newGraceFixture(t)
	first := f.beginGrace()
	f.do(&UpdateGrace{Pool: "a", End: first}, nil)
	second := f.beginGrace()
	for number, knows := range []uint64{second, first, first - 1} {
		f.do(&UpdateGrace{Host: lockHost(1, byte(number)), Knows: knows}, nil)
		f.do(&UpdateGrace{Host: lockHost(2, byte(number)), Knows: knows}, nil)
	}
	told, untold, missed := f.view().LockHosts("a")
	for number, got := range [][]LockHost{told, untold, missed} {
		if !slices.Equal(got, []LockHost{lockHost(1, byte(number))}) {
			t.Fatalf("told: %v; untold: %v; missed: %v", told, untold, missed)
		}
	}
}

// TestExpectsReclaims checks that a pool expects reclaims only during a grace period, and only if it has an NFSv4
// client, or an NFSv3 client that has missed no earlier grace period.
func TestExpectsReclaims(t *testing.T) {
	for name, x := range map[string]struct {
		prepare func(*recoveryFixture, Grace)
		want    bool
	}{
		"an NFSv4 client": {func(f *recoveryFixture, _ Grace) { f.putClient(1) }, true},
		"a told host":     {func(f *recoveryFixture, g Grace) { f.do(&UpdateGrace{Host: lockHost(1, 1), Knows: g.Index}, nil) }, true},
		"an untold host":  {func(f *recoveryFixture, g Grace) { f.do(&UpdateGrace{Host: lockHost(1, 1), Knows: g.Ended}, nil) }, true},
		"nobody who may reclaim": {func(f *recoveryFixture, _ Grace) {
			f.putClient(2)
			f.do(&UpdateGrace{Host: lockHost(1, 1)}, nil)
		}, false},
	} {
		f := newGraceFixture(t)
		first := f.beginGrace()
		f.do(&UpdateGrace{Pool: "a", End: first}, nil)
		second := f.beginGrace()
		x.prepare(f, f.view().Grace("a"))
		during := f.view().ExpectsReclaims("a")
		f.do(&UpdateGrace{Pool: "a", End: second}, nil)
		if after := f.view().ExpectsReclaims("a"); during != x.want || after {
			t.Errorf("%s: got %v during the grace period, and %v after it", name, during, after)
		}
	}
}

// TestDeletedVolumeBeginsNoGrace recovers a deleted volume. It has no clients, so those of its pool need not reclaim.
func TestDeletedVolumeBeginsNoGrace(t *testing.T) {
	f := newRecoveryFixture(t)
	f.do(&DeleteVolume{ID: 1, Keep: 1000}, nil)
	if index := f.beginGrace(); index != 0 {
		t.Errorf("the grace period %d has begun", index)
	}
}

// TestDamagedGraceRecords checks that the records of a grace period and of a host are refused if they have
// another format or length.
func TestDamagedGraceRecords(t *testing.T) {
	for name, x := range map[string]struct {
		grace, host []byte
		valid       bool
	}{
		"intact":         {[]byte{recordFormat, 9, 5}, []byte{recordFormat, 9}, true},
		"another format": {[]byte{recordFormat + 1, 9, 5}, []byte{recordFormat + 1, 9}, false},
		"too short":      {[]byte{recordFormat, 9}, []byte{recordFormat}, false},
		"too long":       {[]byte{recordFormat, 9, 5, 0}, []byte{recordFormat, 9, 0}, false},
	} {
		_, graceValid := decodeGrace(x.grace)
		_, hostValid := decodeKnownGrace(x.host)
		if graceValid != x.valid || hostValid != x.valid {
			t.Errorf("%s: the grace period is valid: %v; the host is valid: %v", name, graceValid, hostValid)
		}
	}
}

// A shortRing is a registry whose ring of hosts has only the first two slots and the last.
type shortRing struct{ fsm.Core }

func (c shortRing) Apply(tx *fsm.Tx, index uint64, env *fsm.Envelope, body []byte) []byte {
	if next, _ := tx.Get(nil, keyNextHostSlot); slices.Equal(next, codec.AppendUint16(nil, 2)) {
		tx.Set(keyNextHostSlot, codec.AppendUint16(nil, 1<<16-1))
	}
	return c.Core.Apply(tx, index, env, body)
}

// TestNewHostDisplacesOldest lists hosts in a ring of three slots. The three newest hosts must always be listed, and no others.
func TestNewHostDisplacesOldest(t *testing.T) {
	m, err := fsm.Open(fsm.Options{Dir: "g0", FS: vfs.NewMem(), Core: shortRing{New()}})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	f := &recoveryFixture{T: t, x: &fixture{m: m}}
	f.do(&InitCluster{UUID: uuid(1), Name: "c"}, nil)
	for newest := range byte(7) {
		f.do(&UpdateGrace{Host: lockHost(1, newest)}, nil)
		for number := range newest + 1 {
			if _, listed := f.view().LockHost(lockHost(1, number)); listed != (newest-number < 3) {
				t.Errorf("after host %d, host %d is listed: %v", newest, number, listed)
			}
		}
	}
}

// TestRecoveryDuringGrace begins a grace period while the last one is open. Nobody could take a lock in
// between, so the first one must not count as ended, or its clients would lose their right to reclaim.
func TestRecoveryDuringGrace(t *testing.T) {
	f := newGraceFixture(t)
	first := f.beginGrace()
	second := f.beginGrace()
	if got := f.view().Grace("a"); second <= first || got != (Grace{Index: second}) {
		t.Errorf("got %+v after the grace periods %d and %d", got, first, second)
	}
}
