package nfs3

import (
	"crypto/sha256"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/internal/twogen"
	"github.com/hawserfs/hawser/nfsd/internal/replay"
	"github.com/hawserfs/hawser/vfs"
)

// Linux 7.2 opens a file that it has not cached with an UNCHECKED CREATE, if the program passes O_CREAT. The reply cannot
// say that the file existed, so the client then sets the ACL that a new file would inherit. That call, the echo, would fail
// for a colleague, and replace the ACL for the owner. The front-end therefore remembers such a CREATE, and answers an echo
// that would change the ACL with NFS3ERR_NOTSUPP. Linux ignores that error in an open, but reports it to setfacl, so
// a call that is mistaken for an echo is never lost silently.
//
// An echo can also be unexpected: the client's copy of the default ACL is outdated, the address has failed over, or the
// front-end has forgotten the CREATE. The volume's stored result of the CREATE then makes the SETACL suspect, but it could
// still come from setfacl. The answer is NFS3ERR_STALE, after which Linux repeats the system call once. A setfacl sends
// the SETACL alone, which is now executed. An open sends the CREATE first, which identifies the SETACL as an echo.

const (
	// reopenTimeout exceeds the longest pause that an export's limits put between the two calls.
	reopenTimeout = cluster.Time(time.Minute)
	maxReopens    = 1 << 14 // in a generation
	// suspectFor is how long after a CREATE a SETACL can be its echo. The reply cache assumes the same longest delay.
	suspectFor = cluster.Time(10 * time.Minute)
)

// An opener is a user of a host who opens a file.
type opener struct {
	host uint64
	uid  uint32
	file vfs.File
}

func (r *request) openerOf(f vfs.File) opener {
	return opener{host: r.key.HostHash(), uid: r.user.UID, file: f}
}

type aclDigest [sha256.Size]byte

func digestOf(p acl.POSIX) aclDigest { return sha256.Sum256([]byte(p.Encode())) }

// An echo identifies the SETACL that follows the CREATE of an existing file.
type echo struct {
	opener
	acl aclDigest
}

// A generations is a map that keeps each entry for one to two generations, which end after
// reopenTimeout or when they are full. The zero value is empty.
type generations[K comparable, V any] struct {
	entries twogen.Map[K, V]
	rotated cluster.Time
}

func (g *generations[K, V]) rotate(now cluster.Time) {
	age := now - g.rotated
	if age < reopenTimeout && g.entries.YoungLen() < maxReopens {
		return
	}
	g.entries.Rotate()
	g.rotated = now
	if age >= 2*reopenTimeout {
		g.entries.Clear()
	}
}

func (g *generations[K, V]) get(k K, now cluster.Time) (V, bool) {
	g.rotate(now)
	return g.entries.Get(k)
}

func (g *generations[K, V]) put(k K, v V, now cluster.Time) {
	g.rotate(now)
	g.entries.Put(k, v)
}

func (g *generations[K, V]) remove(k K) { g.entries.Delete(k) }

// A reopenTable is a front-end's memory of the CREATEs of existing files. The zero value is ready for concurrent use.
type reopenTable struct {
	mu       sync.Mutex
	expected generations[echo, int]         // counts the calls
	refusals generations[opener, aclDigest] // the SETACL that got NFS3ERR_STALE
	// suspectUntil spares most SETACLs the search of the stored results. Files share
	// its elements, so it never forgets a CREATE early, and a collision costs only a search.
	suspectUntil [maxReopens]cluster.Time
}

// bucket returns an index of suspectUntil. An echo has the permission bits of its CREATE, whatever default ACL it comes from.
func (o opener) bucket(mode uint32) uint64 {
	return (o.host + uint64(o.file.Ino) + uint64(mode&0o777)) % maxReopens
}

// noteCreate records that a CREATE has found a file. inherited is the ACL that a new file would get, if Linux would send one.
func (t *reopenTable) noteCreate(o opener, mode uint32, inherited *aclDigest, now cluster.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	expect := func(e echo) {
		count, _ := t.expected.get(e, now)
		t.expected.put(e, count+1, now)
	}
	t.suspectUntil[o.bucket(mode)] = now + suspectFor
	if inherited != nil {
		expect(echo{opener: o, acl: *inherited})
	}
	refused, ok := t.refusals.get(o, now)
	t.refusals.remove(o)
	if ok && (inherited == nil || refused != *inherited) {
		expect(echo{opener: o, acl: refused})
	}
}

// expectOnce makes a call expected.
func (t *reopenTable) expectOnce(e echo, now cluster.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expected.put(e, 1, now)
}

// take reports whether a call is expected, and then no longer expects it.
func (t *reopenTable) take(e echo, now cluster.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	count, ok := t.expected.get(e, now)
	t.expected.remove(e)
	if count > 1 {
		t.expected.put(e, count-1, now)
	}
	return ok
}

// history reports whether a CREATE of o with this mode may be recent, and whether this SETACL has been refused since.
func (t *reopenTable) history(o opener, mode uint32, sent aclDigest, now cluster.Time) (recent, refused bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	last, ok := t.refusals.get(o, now)
	return now < t.suspectUntil[o.bucket(mode)], ok && last == sent
}

func (t *reopenTable) noteRefusal(o opener, sent aclDigest, now cluster.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.refusals.put(o, sent, now)
}

func (t *reopenTable) forgetRefusal(o opener) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.refusals.remove(o)
}

// noteReopen records that a CREATE in the first operand has found the file f. Linux sends no ACL that a mode can express.
func (r *request) noteReopen(f vfs.File) {
	var inherited *aclDigest
	if dir := acl.ViewOf(&r.obj.attr); acl.Extended(dir.Default) {
		inherited = new(digestOf(acl.POSIX{Access: dir.Inherited(r.args.set.Mode)}))
	}
	r.p.reopens.noteCreate(r.openerOf(f), r.args.set.Mode, inherited, r.p.id.Now())
}

// parentView returns the view of the first operand if it has an NFSv4 ACL. No other ACL needs help with a new object.
func (r *request) parentView() acl.View {
	if l := r.obj.attr.ACL; l == "" || acl.IsPOSIX(l) {
		return acl.View{}
	}
	return acl.ViewOf(&r.obj.attr)
}

// noteNew records that a directory has a new object. Below an approximate default ACL, the SETACL that Linux sends next
// would take inherited rights away, so it counts as an echo too. If that echo is unexpected, the object only allows less.
func (r *request) noteNew(dir acl.View, f vfs.File, t cluster.FileType) {
	sent := acl.POSIX{Access: dir.Default}
	if t == cluster.TypeDirectory {
		sent.Default = dir.Default
	}
	if dir.Approximate && (t == cluster.TypeDirectory || acl.Extended(dir.Default)) {
		r.p.reopens.expectOnce(firstEcho(r.openerOf(f), sent), r.p.id.Now())
	}
}

// firstEcho identifies the SETACL of a new object. It omits the entries that can depend on the mode, which an exclusive CREATE lacks.
func firstEcho(o opener, p acl.POSIX) echo {
	unnamed := func(e acl.POSIXEntry) bool { return e.Tag != acl.POSIXUser && e.Tag != acl.POSIXGroup }
	p.Access = slices.DeleteFunc(slices.Clone(p.Access), unnamed)
	return echo{opener: o, acl: digestOf(p)}
}

// refuseEcho returns an error if Linux has sent a SETACL by itself, or may have. A harmless call, which changes
// nothing, is never refused, but it still ends the wait for that echo.
func (r *request) refuseEcho(sent acl.POSIX, harmless bool) error {
	o, now, digest := r.openerOf(r.obj.File), r.p.id.Now(), digestOf(sent)
	isEcho := r.p.reopens.take(echo{o, digest}, now)
	isFirstEcho := r.p.reopens.take(firstEcho(o, sent), now)
	switch {
	case harmless:
		return nil
	case isEcho || isFirstEcho:
		r.needless = true
		return errNotsupp
	case r.obj.attr.Type == cluster.TypeRegular && acl.Extended(sent.Access):
		return r.refuseSuspect(acl.POSIXMode(sent.Access), digest)
	}
	return nil
}

// refuseSuspect returns NFS3ERR_STALE for the first attempt of a SETACL that may be an unexpected echo.
func (r *request) refuseSuspect(mode uint32, sent aclDigest) error {
	o, now := r.openerOf(r.obj.File), r.p.id.Now()
	recent, refused := r.p.reopens.history(o, mode, sent, now)
	if refused || !recent && !r.tookOver {
		return nil
	}
	reopened, err := r.fs.Reopened(&r.req, o.file, replay.HostPrefix(&r.origin))
	if err != nil || !reopened {
		return err
	}
	r.p.reopens.noteRefusal(o, sent, now)
	r.needless = true
	return errStale
}
