package state

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// TestDepartureConcernsFollowers unmounts a volume. Only a client that can follow it, and may have state in it, must be told.
func TestDepartureConcernsFollowers(t *testing.T) {
	for name, k := range map[string]struct {
		minor     uint32
		transport Transport
		opens     vfs.VolumeID
		takenOver bool
		want      bool
	}{
		"an open in the volume":        {1, TransportPlain, 1, false, true},
		"an unknown transport":         {1, TransportUnknown, 1, false, true},
		"an open in another volume":    {1, TransportPlain, 2, false, false},
		"state from before a failover": {1, TransportPlain, 2, true, true},
		"TLS":                          {1, TransportTLS, 1, false, false},
		"NFSv4.0":                      {0, TransportPlain, 1, false, false},
	} {
		m := enrolManager()
		c, _ := enrolWith(t, m, ExchangeArgs{Owner: []byte("a"), Minor: k.minor, Transport: k.transport})
		enrolledOpen(t, m, c, "o", vfs.File{Volume: k.opens, Ino: 5}, proto.ShareAccessRead)
		if k.takenOver {
			m = failOver(t, m)
			c = m.Client(c.ID)
		}
		m.NoteDeparture(1, 0)
		toFollow := c.notices[1].left > 0
		if c.HasDepartures() != k.want || toFollow != k.want {
			t.Errorf("a client with %s has departures: %v, and has yet to follow: %v", name, c.HasDepartures(), toFollow)
		}
	}
}

// TestDepartureNotices unmounts two volumes, of which one is absent. Its notices must be spaced and
// bounded, and those of the other must end when the client has been referred.
func TestDepartureNotices(t *testing.T) {
	m := enrolManager()
	c := enrolled(t, m, "a", 1)
	c.NoteFormerIDs([]uint64{9})
	m.NoteDeparture(1, second)
	m.NoteDeparture(2, second)
	first := func(id vfs.VolumeID) bool { return id == 1 }
	for n := range cluster.Time(maxNotices + 1) {
		due := second + (n+1)*noticePause
		early := c.LeaseMoved(due-1, first)
		told := c.LeaseMoved(due, first)
		if early || told != (n < maxNotices) {
			t.Errorf("notice %d is sent early: %v, and when it is due: %v", n, early, told)
		}
	}
	if c.notices[1].left > 0 || !c.HasDepartures() {
		t.Error("the wrong volume has notices left")
	}
	c.NoteReferred(2)
	told := c.LeaseMoved(100*second, func(vfs.VolumeID) bool { return true })
	if told || c.HasDepartures() {
		t.Error("the notices continue after the referral")
	}
}

func allAbsent(vfs.VolumeID) bool { return true }

// TestRemindersOfMove reminds a client of a volume. The notices must outlast a referral, and start again only after the
// volume's next departure. A client that cannot follow must get none.
func TestRemindersOfMove(t *testing.T) {
	m := enrolManager()
	c, v40 := enrolled(t, m, "a", 1), enrolled(t, m, "b", 0)
	var now cluster.Time
	remind := func(c *Client, when string, want int) {
		t.Helper()
		c.Remind(1, now)
		c.NoteReferred(1)
		notices := 0
		for range maxNotices + 1 {
			now += noticePause
			if c.LeaseMoved(now, allAbsent) {
				notices++
			}
		}
		if notices != want {
			t.Errorf("%s: got %d notices, want %d", when, notices, want)
		}
	}
	remind(v40, "NFSv4.0", 0)
	remind(c, "the first reminder", maxNotices)
	remind(c, "the second reminder", 0)
	m.NoteDeparture(1, now)
	remind(c, "the next move", maxNotices)
}

// TestBusyClientGetsUrgentNotices checks that a busy client is told of a departed volume only if it is known to have state there.
func TestBusyClientGetsUrgentNotices(t *testing.T) {
	for departed, want := range map[vfs.VolumeID]bool{1: true, 2: false} {
		m := enrolManager()
		c := enrolled(t, m, "a", 1)
		c.NoteFormerIDs([]uint64{9})
		enrolledOpen(t, m, c, "o", vfs.File{Volume: 1, Ino: 5}, proto.ShareAccessRead)
		m.NoteDeparture(departed, 0)
		if got := c.LeaseMovedWhileBusy(noticePause+second, second, allAbsent); got != want {
			t.Errorf("volume %d: got a notice: %t", departed, got)
		}
	}
}

// TestPostponedNotice postpones a notice that is due. It must wait for another pause, even for a request that has
// passed the check without the mutex before. A negative time for being overdue lets a request pass that check.
func TestPostponedNotice(t *testing.T) {
	c := enrolled(t, enrolManager(), "a", 1)
	c.Remind(1, 0)
	c.PostponeNotices(noticePause)
	const due = 2 * noticePause
	if c.LeaseMoved(due-1, allAbsent) || c.LeaseMovedWhileBusy(due-1, -1, allAbsent) {
		t.Error("the notice is sent early")
	}
	if !c.LeaseMoved(due, allAbsent) {
		t.Error("the notice is not sent when it is due")
	}
}
