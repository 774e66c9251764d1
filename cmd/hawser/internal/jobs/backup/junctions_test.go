package backup

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
	"github.com/hawserfs/hawser/internal/acl"
)

// A nest is a site whose backups include the volume of a second one, once that is in its junction.
type nest struct {
	*site
	guest *site
	down  error // of the guest's pool
	busy  bool  // the guest's job runs only when the test says so
}

func newNest(t *testing.T) *nest {
	n := &nest{site: newSource(t).withoutCheckpoints(), busy: true}
	n.guest = n.second()
	n.guest.location = Location{Name: "vault:main/volumes/guest-2", Remote: 1, Path: "main/volumes/guest-2/"}
	n.guest.file("g", 10)
	n.Inner = func(context.Context) (list []inner.Volume, _ error) {
		for _, pin := range n.View().Junctions() {
			list = append(list, inner.Volume{Name: "guest", ID: pin.Target, Path: pin.Path})
		}
		return list, nil
	}
	n.Worker.Include = func(ctx context.Context, req Inclusion) error {
		if req.Location != n.guest.location.Name {
			t.Errorf("the inner location is %q", req.Location)
		}
		if n.down != nil {
			return n.down
		}
		return n.Stores.Include(ctx, n.guest, n.guest.location, req)
	}
	n.JobsOf = func(context.Context, string) ([]Status, error) {
		jobs := Statuses(n.guest)
		if len(jobs) > 0 && jobs[0].Starting {
			if n.busy { // spare the test the outer job's wait
				jobs[0].Starting = false
			} else {
				n.guest.finish(TypeBackup)
			}
		}
		return jobs, n.down
	}
	return n
}

func (n *nest) addJunction() {
	dir := n.make(volume.Create{Dir: root, Name: "j\xff", Type: cluster.TypeDirectory})
	n.do(volume.PinJunction{ID: 1, Target: 2, Path: "/j\xff", Dirs: []cluster.Ino{dir}})
}

// create requests a backup with junctions, and runs the outer job once.
func (n *nest) create(when Trigger, keep uint32) error {
	must(n.Stores.CreateWithGrace(n.t.Context(), n, n.location, when, func(o *Options) { o.Junctions, o.Every, o.Keep = true, time.Hour, keep }))
	return n.attempt(n.t.Context(), TypeBackup)
}

// wantBackups runs the inner job, and counts the backups of both volumes.
func (n *nest) wantBackups(outer, guest int) {
	n.t.Helper()
	n.guest.finish(TypeBackup)
	count := func(s *site) int { return len(must(s.repo().list(n.t.Context(), 0))) }
	if count(n.site) != outer || count(n.guest) != guest {
		n.t.Fatalf("the volumes have %d and %d backups, want %d and %d", count(n.site), count(n.guest), outer, guest)
	}
}

// TestScheduleIncludesLaterJunction checks that each backup lists the junctions of its own snapshot.
func TestScheduleIncludesLaterJunction(t *testing.T) {
	n := newNest(t)
	must(0, n.create(Now, 0))
	n.addJunction()
	n.ahead = time.Hour
	n.finish(TypeBackup)
	n.wantBackups(2, 1)
	n.guest.restored(0).wantTree(n.guest.tree())
	first, second := must(n.repo().Junctions(t.Context(), 1)), must(n.repo().Junctions(t.Context(), 2))
	if !first.Included || len(first.Junctions) != 0 || len(second.Junctions) != 1 || string(second.Junctions[0].Path) != "/j\xff" {
		t.Errorf("the backups have the junctions %+v and %+v", first, second)
	}
	if o := n.guest.status(TypeBackup).Options; o.Every != time.Hour || !o.Junctions {
		t.Errorf("the inner job has the options %+v", o)
	}

	// The outer volume's prune spares the inner volume's objects and the lists, which still lead to them.
	n.do(volume.UnpinJunction{ID: 1})
	must(0, n.create(NowFull, 0))
	must(0, n.maintain(TypePrune, keep(1)))
	must(0, n.guest.maintain(TypeVerify, Options{}))
	must(0, n.maintain(TypeVerify, Options{}))
	if got := must(n.repo().InnerLocations(t.Context())); !slices.Equal(got, []string{n.guest.location.Name}) {
		t.Errorf("the inner locations are %q", got)
	}
	n.finish(TypeBackup)
	must(0, n.store.Delete(t.Context(), "main/"+junctionsPrefix+must(n.repo().find(t.Context(), 0)).Junctions))
	wantError(t, n.maintain(TypeVerify, Options{}), "is missing")
}

// TestInnerSnapshotComesFirst checks that each backup asks the inner volume for a snapshot, waits for
// that, and records its time, also if the inner volume's clock is wrong.
func TestInnerSnapshotComesFirst(t *testing.T) {
	for _, skew := range []time.Duration{-3 * time.Hour, 3 * time.Hour} {
		n := newNest(t)
		n.addJunction()
		n.busy, n.ahead, n.guest.ahead = false, 4*time.Hour, 4*time.Hour+skew
		must(0, n.create(Now, 0))
		n.ahead, n.guest.ahead = n.ahead+time.Hour, n.guest.ahead+40*time.Minute // before the guest's own schedule
		n.finish(TypeBackup)
		n.wantBackups(2, 2)
		for number := uint64(1); number <= 2; number++ {
			until, want := must(n.repo().Junctions(t.Context(), number)).Junctions[0].Until, must(n.guest.repo().find(t.Context(), number)).Time
			if !until.Equal(want) {
				t.Errorf("backup %d has the inner volume until %v, but its snapshot is of %v", number, until, want)
			}
		}

		// The next snapshot of a volume that has missed its turn is not part of that backup.
		n.busy, n.ahead, n.guest.ahead = true, n.ahead+time.Hour, n.guest.ahead+time.Hour
		n.finish(TypeBackup)
		n.wantBackups(3, 3)
		if until := must(n.repo().Junctions(t.Context(), 3)).Junctions[0].Until; !until.Equal(must(n.guest.repo().find(t.Context(), 2)).Time) {
			t.Errorf("the third backup has the inner volume until %v", until)
		}
	}
}

// TestInnerVolumeIsDown checks that the outer backup is made, that its job fails until the inner
// volume has the request, and that no retry makes a further backup.
func TestInnerVolumeIsDown(t *testing.T) {
	n := newNest(t)
	n.addJunction()
	must(0, n.create(Now, 0))
	n.wantBackups(1, 1)
	n.down = errors.New("no answer from its pool")
	silent := 0 // commands after which the status does not say so, although it did before
	said := false
	n.applied = func(fsm.Body) {
		s := n.status(TypeBackup)
		says := strings.Contains(s.Error+s.Missed, "misses")
		if said && !says {
			silent++
		}
		said = said || says
	}
	wantError(t, n.create(Now, 0), "misses volume guest: no answer")
	wantError(t, n.create(Now, 0), "misses volume guest")
	n.applied = nil
	if silent > 0 {
		t.Errorf("the status has hidden the missed volume %d times", silent)
	}
	wantError(t, n.attempt(t.Context(), TypeBackup), "misses volume guest")
	if s := n.status(TypeBackup); !s.Waiting || s.State != Retrying {
		t.Errorf("the outer job is %+v", s)
	}
	n.wantBackups(3, 1)
	n.down = nil
	for range 2 {
		n.finish(TypeBackup)
		n.wantBackups(3, 2)
	}
	if s := n.status(TypeBackup); s.Waiting || s.State != Scheduled || s.Missed != "" {
		t.Errorf("the outer job is %+v", s)
	}
}

// TestCancelledInnerJobStartsAgain cancels the inner job without an exclusion, before a scheduled backup of the outer volume.
func TestCancelledInnerJobStartsAgain(t *testing.T) {
	n := newNest(t)
	n.addJunction()
	must(0, n.create(Now, 0))
	n.wantBackups(1, 1)
	must(0, Cancel(t.Context(), n.guest, n.guest.status(TypeBackup), false))
	n.ahead, n.guest.ahead = time.Hour, time.Hour
	n.finish(TypeBackup)
	if s := n.guest.status(TypeBackup); s.Ended() {
		t.Fatalf("the inner job is %+v", s)
	}
	n.wantBackups(2, 2)
}

// TestExclusionHolds checks that neither the outer job nor the volume's own schedule backs up an excluded volume.
func TestExclusionHolds(t *testing.T) {
	n := newNest(t)
	n.addJunction()
	must(0, n.create(Now, 0))
	n.wantBackups(1, 1)
	must(Exclude(t.Context(), n.guest, OuterLocation(n.guest.status(TypeBackup), 2)))
	n.ahead, n.guest.ahead = time.Hour, time.Hour
	_ = n.guest.attempt(t.Context(), TypeBackup) // it cancels itself, and so cannot store its outcome
	must(0, n.create(NowFull, 0))
	n.guest.wantNumbers(1)
	if s := n.guest.status(TypeBackup); !s.Ended() || s.Options.Every != 0 {
		t.Fatalf("the inner job is %+v", s)
	}
	if listed := must(n.repo().Junctions(t.Context(), 0)).Junctions; len(listed) != 1 || !listed[0].Excluded {
		t.Errorf("the backup has the junctions %+v", listed)
	}
	must(0, StopExcluded(t.Context(), n.guest, n.location.Name))
	n.guest.wantNoSnapshots()

	must(0, EndExclusions(t.Context(), n.guest, "vault:mai"))
	must(0, n.create(Now, 0))
	if s := n.guest.status(TypeBackup); !s.Ended() {
		t.Fatal("another location has ended the exclusion")
	}
	must(0, EndExclusions(t.Context(), n.guest, n.location.Name))
	must(0, n.create(Now, 0))
	n.wantBackups(4, 2)
	n.guest.restored(0).wantTree(n.guest.tree())
}

// TestExcludedRootWithACL checks that the saved mode does not give the group what an ACL's mask shows.
func TestExcludedRootWithACL(t *testing.T) {
	s := newSource(t)
	list := []acl.POSIXEntry{
		{Tag: acl.POSIXOwner, Bits: 7},
		{Tag: acl.POSIXUser, ID: 9, Bits: 7},
		{Tag: acl.POSIXOwningGroup},
		{Tag: acl.POSIXMask, Bits: 7},
		{Tag: acl.POSIXOthers},
	}
	s.do(volume.SetAttr{Ino: root, Attr: cluster.SetAttr{Mask: cluster.SetACL, ACL: acl.POSIX{Access: list}.Encode()}})
	if got := must(Exclude(t.Context(), s, "vault:site")).Root.Mode; got != 0o700 {
		t.Errorf("the saved mode is %o", got)
	}
}

// TestArchiveLeavesNoInnerSnapshot archives a junction's directory twice, and then gives the inner job a schedule.
func TestArchiveLeavesNoInnerSnapshot(t *testing.T) {
	n := newNest(t)
	home := n.dir(root, "home", oneCopy)
	n.do(volume.PinJunction{ID: 1, Target: 2, Path: "/home/j", Dirs: []cluster.Ino{home, n.dir(home, "j", oneCopy)}})
	for i := range 2 {
		must(0, n.requestArchive("/home"))
		n.finish(TypeBackup)
		n.wantBackups(i+1, i+1)
		n.guest.wantNoSnapshots()
	}
	for range 2 {
		must(n.Stores.Create(t.Context(), n.guest, n.guest.location, Now, func(o *Options) { o.Every = time.Hour }))
		n.guest.finish(TypeBackup)
	}
	if last := n.guest.status(TypeBackup).Last; last.Full || last.Number != 4 {
		t.Errorf("the second scheduled backup is %+v", last)
	}
}

func TestOuterLocation(t *testing.T) {
	for location, want := range map[string]string{
		"/a/volumes/v-2": "/a", "/volumes/v-2": "/", "r:volumes/v-2": "r:", "r:a/volumes/u-1/volumes/v-2": "r:a/volumes/u-1",
		"/a/volumes/v-3": "", "/a/myvolumes/v-2": "", "r:v-2": "", "/a/v-2": "",
	} {
		if got := OuterLocation(Status{Type: TypeBackup, Location: location}, 2); got != want {
			t.Errorf("%s: got %q, want %q", location, got, want)
		}
	}
}

// TestInnerScheduleIsRestored makes only the inner job run less often, before a scheduled backup of the outer volume.
func TestInnerScheduleIsRestored(t *testing.T) {
	n := newNest(t)
	n.addJunction()
	must(0, n.create(Now, 0))
	n.wantBackups(1, 1)
	must(n.Stores.Create(t.Context(), n.guest, n.guest.location, OnSchedule, func(o *Options) { o.Every = 24 * time.Hour }))
	n.ahead, n.guest.ahead = time.Hour, time.Hour
	n.finish(TypeBackup)
	n.wantBackups(2, 2)
}

// TestInnerRetentionWaits checks that an inner volume gets no retention that is in its grace period,
// and then has a grace period of its own.
func TestInnerRetentionWaits(t *testing.T) {
	n := newNest(t)
	n.addJunction()
	for i := range 3 {
		must(0, n.create(Now, 0))
		n.wantBackups(i+1, i+1)
	}
	must(0, n.create(OnSchedule, 1))
	if o := n.guest.status(TypeBackup).Options; o.Keep != 0 {
		t.Errorf("the inner job has %+v during the outer one's grace period", o)
	}
	must(n.Stores.Create(t.Context(), n, n.location, OnSchedule, func(*Options) {}))
	n.finish(TypeBackup)
	n.wantBackups(1, 3)
	if s := n.guest.status(TypeBackup); s.Options.Keep != 1 || s.GraceUntil.IsZero() {
		t.Errorf("the inner job is %+v", s)
	}
}

// TestEarlierFullRequestIsNoConsent joins a volume whose destination has backups that its job did not write.
func TestEarlierFullRequestIsNoConsent(t *testing.T) {
	n := newNest(t)
	n.guest.backUp()
	must(0, Cancel(t.Context(), n.guest, n.guest.status(TypeBackup), true))
	must(0, n.create(NowFull, 0))
	n.addJunction()
	n.finish(TypeBackup)
	wantError(t, n.guest.attempt(t.Context(), TypeBackup), "has written backup 1")
	must(0, n.create(NowFull, 0))
	n.wantBackups(2, 2)
}

func TestJunctionAddedDuringSnapshot(t *testing.T) {
	n := newNest(t)
	n.applied = func(b fsm.Body) {
		if _, ok := b.(volume.CreateSnapshot); ok {
			n.applied = nil
			n.addJunction()
		}
	}
	wantError(t, n.create(Now, 0), "starts again")
	if left := n.View().Snapshots(); len(left) != 0 {
		t.Errorf("the attempt has left the snapshots %+v", left)
	}
	n.finish(TypeBackup)
	if got := must(n.repo().Junctions(t.Context(), 0)); len(got.Junctions) != 1 {
		t.Errorf("the backup has %+v", got)
	}
}

// TestStoredSchedulesGetJunctions checks which stored schedules get the default.
func TestStoredSchedulesGetJunctions(t *testing.T) {
	const every = `"every_ns":3600000000000`
	declined := must(os.ReadFile("../../../../../testdata/golden/v11/backup-omits-junctions.json"))
	for name, c := range map[string]struct {
		spec, cursor string
		want         bool
	}{
		"undecided":         {"{" + every + "}", "", true},
		"declined":          {string(declined), "", false},
		"turned off in 0.7": {"{" + every + "}", `{"included":1}`, false},
		"of the cluster":    {"{" + every + `,"outer":{"job":1}}`, "", false},
	} {
		s := newSource(t)
		must(s.PutJob(t.Context(), volume.Job{Type: TypeBackup, Name: "vault:main", State: volume.JobActive, Spec: []byte(c.spec), Cursor: []byte(c.cursor)}))
		must(0, DefaultJunctions(t.Context(), s))
		if o := s.status(TypeBackup).Options; o.Junctions != c.want {
			t.Errorf("%s: the job has %+v", name, o)
		}
	}
}

func TestGoldenJunctions(t *testing.T) {
	const dir = "../../../../../testdata/golden/v7/"
	spec := Spec{Junctions: true, Outer: outerRequest{Job: 3, Request: 4}}
	c := cursor{Included: 4, Missed: "m", Reached: &manifest{Junctions: "00ff"}}
	req := Inclusion{Volume: "guest", VolumeID: 2, Location: "vault:main/volumes/guest-2", Options: spec.Options, Outer: spec.Outer, Full: true}
	lines := bytes.Join([][]byte{marshal(spec), marshal(c), marshal(req), nil}, []byte("\n"))
	if want := must(os.ReadFile(dir + "backup-junctions.jsonl")); !bytes.Equal(lines, want) {
		t.Errorf("got\n%swant\n%s", lines, want)
	}

	s := newSource(t)
	s.backUp()
	must(0, s.repo().put(t.Context(), junctionsPrefix+"00ff", must(os.ReadFile(dir+"backup-junction-list"))))
	list := must(s.repo().readJunctions(t.Context(), "00ff"))
	if len(list) != 1 || string(list[0].Path) != "/j\xff" || InnerLocation("vault:main", list[0].Volume, list[0].ID) != req.Location {
		t.Errorf("the list is %+v", list)
	}
	for _, bad := range []Junction{{Path: []byte("/../x"), Volume: "v"}, {Path: []byte("/"), Volume: "v"}, {Path: []byte("/x"), Volume: "../v"}} {
		must(0, s.repo().put(t.Context(), junctionsPrefix+"bad", wrap(junctionsPrefix+"bad", marshal([]Junction{bad}))))
		if _, err := s.repo().readJunctions(t.Context(), "bad"); err == nil || !strings.Contains(err.Error(), "malformed") {
			t.Errorf("%+v: got %v", bad, err)
		}
	}
}
