package lifecycle

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/treescan"
	"github.com/hawserfs/hawser/internal/glob"
	"github.com/hawserfs/hawser/internal/treewalk"
)

const (
	idlePage  = 1024    // files that a scan hands over at a time; their paths can be long
	maxOwners = 100_000 // in a summary; clients can invent any number
	// maxResumeDepth bounds a saved position. A resumed scan repeats what lies deeper.
	maxResumeDepth = 128
	// maxTrashDepth keeps out of the trash what could not come back. An undo reaches 4,096 levels below the rule's
	// base, and the rule's own path has at most maxText/2 of them.
	maxTrashDepth = volume.MaxRestoreDepth
	// atimeSlack is how far an access time may lie ahead of this node's time.
	atimeSlack = time.Minute
)

// An IdleFile is a name of a regular file that a purge rule deletes unless it is used first.
type IdleFile struct {
	volume.PurgeFile
	UID   uint32
	Bytes uint64 // divided among the file's names
	Due   time.Time

	links     uint32
	wasSealed bool // the command begins its age again
	reserved  bool // its path has a name with reservedPrefix
}

// An idleScan receives the files that are due within some time.
type idleScan struct {
	within time.Duration
	visit  func([]IdleFile) error
	// reached, if not nil, is called whenever visit has seen exactly the files before pass.progress.
	reached func() error
}

// scanIdle scans the rule's directories from pass.progress on. It leaves out the files that the volume
// shows to be in use, or that another rule covers.
func (p *pass) scanIdle(ctx context.Context, s idleScan) error {
	dirs, err := p.directories(ctx)
	p.missing, p.yielded = len(dirs) == 0, map[string]bool{}
	p.refreshLocal()
	for _, d := range dirs {
		done := d.rel < string(p.progress.Dir)
		spared := p.view.Immutable(d.attr.Ino) || p.view.InSealedTree(d.attr.Ino) || p.inside(d, p.imports)
		if err == nil && !done && !spared {
			err = p.scanIdleIn(ctx, d, s)
		}
	}
	return err
}

func (p *pass) scanIdleIn(ctx context.Context, d *directory, s idleScan) error {
	sealed := map[cluster.Ino]bool{}
	for _, seal := range p.view.Seals() {
		sealed[seal.Dir] = sealed[seal.Dir] || seal.State.Active()
	}
	var last *treewalk.Node
	return treescan.Scan{
		Source: p.Source, Attrs: true, After: p.progress.After,
		Descend: func(n *treewalk.Node) bool { return !sealed[n.Ino] && !p.imports[n.Ino] && !p.belongsToJob(n) },
		Want: func(n *treewalk.Node) bool {
			last = n
			if n.Type != cluster.TypeRegular {
				return false
			}
			p.progress.Files++
			return glob.Match(p.Match, n.Name) && !p.belongsToJob(n)
		},
		Batch: func(files []treescan.File, visited int) error {
			if err := p.restartPostdated(ctx, files); err != nil {
				return err
			}
			for first := 0; first == 0 || first < len(files); first += idlePage {
				if err := s.visit(p.idleAmong(ctx, d, files[first:min(first+idlePage, len(files))], s.within)); err != nil {
					return err
				}
			}
			p.progress.Dir, p.progress.After = []byte(d.rel), positionAfter(last)
			if err := p.Wait(ctx, visited); err != nil || s.reached == nil {
				return err
			}
			return s.reached()
		},
	}.Run(ctx, d.attr)
}

// positionAfter returns the treescan.Scan.After that continues with the entry which follows n.
func positionAfter(n *treewalk.Node) map[cluster.Ino]uint64 {
	after := map[cluster.Ino]uint64{}
	for ; n.Parent != nil; n = n.Parent {
		switch {
		case n.Depth > maxResumeDepth:
		case n.IsDir(): // the scan must enter it again
			after[n.Parent.Ino] = n.Cookie - 1
		default:
			after[n.Parent.Ino] = n.Cookie
		}
	}
	return after
}

// belongsToJob reports whether an entry is one that a restore is building, or that a lifecycle rule has detached.
// Its name proves nothing, because users can choose such names too.
func (p *pass) belongsToJob(n *treewalk.Node) bool {
	if !strings.HasPrefix(n.Name, reservedPrefix) {
		return false
	}
	restores := func(r volume.Restore) bool {
		return r.State == volume.Restoring && r.Dir == n.Parent.Ino && r.TempName() == n.Name
	}
	deletes := func(j volume.Job) bool {
		r, _ := decode(j)
		return r.Deleting != nil && r.Deleting.Ino == n.Ino
	}
	if n.Name == volume.DetachedName(n.Ino) {
		return slices.ContainsFunc(p.view.Jobs(JobType), deletes)
	}
	return slices.ContainsFunc(p.view.Restores(), restores) || slices.Contains(backup.StagingDirs(p.view), n.Ino)
}

// postdated reports whether a client has set a file's access time into the future.
func postdated(a *cluster.Attr, now time.Time) bool {
	return timeOf(a.Atime).After(now.Add(atimeSlack))
}

// restartPostdated makes the ages of postdated files count from now. Their ctime cannot serve, because
// their reads have not been recorded.
func (p *pass) restartPostdated(ctx context.Context, files []treescan.File) error {
	if p.run == nil {
		return nil
	}
	now := p.Now()
	var inos []cluster.Ino
	for i := range files {
		if a := &files[i].Attr; postdated(a, now) && !p.view.Immutable(a.Ino) {
			inos = append(inos, a.Ino)
		}
	}
	for part := range slices.Chunk(inos, volume.MaxRestartedAges) {
		if err := p.commit(ctx, volume.RestartAges{Inos: part}); err != nil {
			return err
		}
	}
	return nil
}

func (p *pass) idleAmong(ctx context.Context, d *directory, files []treescan.File, within time.Duration) (idle []IdleFile) {
	p.refreshLocal()
	others := slices.DeleteFunc(slices.Clone(p.rules), func(r Record) bool { return !r.scope().mayClaim(p.scope()) })
	recorded, horizon, now := writableSince(p.view), timeOf(p.now).Add(within), p.Now()
	for i := range files {
		a := &files[i].Attr
		due := p.dueAt(a, recorded, now)
		if due.Before(horizon) { // only these files are worth the further reads
			due = p.dueAt(a, max(recorded, p.arrivals.ofFile(&files[i])), now)
		}
		if !due.Before(horizon) {
			continue
		}
		below := "/" + files[i].Path()
		f := volume.PurgeFile{Path: d.path + below, Ino: a.Ino}
		if p.view.Pinned(a.Ino) {
			p.noteIdleOpen(p.path(f.Path), a)
			continue
		}
		if j := slices.IndexFunc(others, func(r Record) bool { return r.covers(&p.Spec, f.Path) }); j >= 0 {
			p.yielded[p.path(others[j].key().Name)] = true
		} else if len(f.Path) > volume.MaxPurgeBytes {
			p.progress.Unhandled.add(p.path(f.Path), fmt.Sprintf("has a path of more than %d bytes", volume.MaxPurgeBytes))
		} else if p.trash() > 0 && files[i].Depth > maxTrashDepth {
			p.progress.Unhandled.add(p.path(f.Path), fmt.Sprintf("is more than %d levels deep, which is too deep for the trash", maxTrashDepth))
		} else {
			idle = append(idle, IdleFile{
				PurgeFile: f, UID: a.UID, Bytes: a.Used / uint64(a.Nlink), Due: due,
				links: a.Nlink, wasSealed: a.Seal != 0, reserved: strings.Contains(below, "/"+reservedPrefix),
			})
		}
	}
	return idle
}

// dueAt returns when a file reaches the age of a purge rule, if that counts from since at the earliest.
func (s *Spec) dueAt(a *cluster.Attr, since cluster.Time, now time.Time) time.Time {
	if postdated(a, now) {
		return now.UTC().Add(s.PurgeAfter)
	}
	return timeOf(max(volume.LastUse(a), since)).Add(s.PurgeAfter)
}

func timeOf(t cluster.Time) time.Time { return time.Unix(0, int64(t)).UTC() }

// writableSince returns when a volume that was filled from backups became writable. Its files
// have the times of their source, whose reads a backup does not carry. For any other volume, it
// returns the time of creation.
func writableSince(v volume.View) (since cluster.Time) {
	_, since = v.Identity()
	for _, j := range v.Jobs(backup.TypeRestore) {
		since = max(since, j.Updated)
	}
	return since
}

// above reports whether a path lies below one of the rule's directories.
func (s *Spec) above(name string) bool {
	patterns, names := components(s.Dir), components(name)
	return len(patterns) < len(names) && slices.EqualFunc(patterns, names[:len(patterns)], s.scope().matchesComponent)
}

// covers reports whether the rule s, which may claim files of the purge rule own, decides about the
// file at a path. Of two purge rules the inner one does, or in one directory the one with the higher age.
func (s *Spec) covers(own *Spec, file string) bool {
	patterns, names := components(s.Dir), components(file)
	switch {
	case !s.above(file):
		return false
	case !s.Purges():
		return matchName(s.Match, names[len(patterns)])
	}
	return glob.Match(s.Match, names[len(names)-1]) &&
		(len(patterns) > len(components(own.Dir)) || own.Glob && !s.Glob || own.Glob == s.Glob && s.PurgeAfter > own.PurgeAfter)
}

// notBefore returns the end of the grace period that holds back a file's deletion, or the zero time.
// After a change of the rule itself every file waits, because a mistyped age hits those in use.
func (p *pass) notBefore(f *IdleFile) (until time.Time) {
	for _, g := range p.Graces {
		if g.until().After(timeOf(p.now)) && (g.Rule != nil || !f.Due.After(g.Since)) {
			until = g.until()
		}
	}
	if !f.reserved {
		return until
	}
	if widened := p.widen(); widened.After(until) {
		return widened
	}
	return until
}

// A DueQuery selects the files that a purge rule deletes.
type DueQuery struct {
	Within time.Duration    // includes those that become due in this time
	UID    *uint32          // selects one owner
	Report func([]IdleFile) // may be nil
	Total  *uint64          // if not nil, receives the number of files in the rule's directories
}

// UserDue adds up the files of one owner that are due.
type UserDue struct {
	UID   uint32    `json:"uid"`
	Files uint64    `json:"files"`
	Bytes uint64    `json:"bytes"`
	First time.Time `json:"first"` // when the first of them is or was due

	notBefore time.Time
}

// Due returns what a purge rule deletes for each owner, the most bytes first. It changes nothing,
// and asks no other node, so it includes files that are only open for reading.
func (w Worker) Due(ctx context.Context, spec Spec, q DueQuery) ([]UserDue, error) {
	return w.newPass(Record{Spec: spec}, nil).due(ctx, q)
}

func (p *pass) due(ctx context.Context, q DueQuery) ([]UserDue, error) {
	users := map[uint32]UserDue{}
	add := func(files []IdleFile) error {
		files = slices.DeleteFunc(files, func(f IdleFile) bool { return f.wasSealed || q.UID != nil && f.UID != *q.UID })
		for _, f := range files {
			u := users[f.UID]
			if u.Files == 0 || f.Due.Before(u.First) {
				u.First, u.notBefore = f.Due, p.notBefore(&f)
			}
			u.UID, u.Files, u.Bytes = f.UID, u.Files+1, u.Bytes+f.Bytes
			users[f.UID] = u
		}
		if len(users) > maxOwners {
			return fmt.Errorf("the files belong to more than %d users: select one", maxOwners)
		}
		if q.Report != nil && len(files) > 0 {
			q.Report(files)
		}
		return nil
	}
	err := p.scanIdle(ctx, idleScan{within: q.Within, visit: add})
	if q.Total != nil {
		*q.Total = p.progress.Files
	}
	list := slices.AppendSeq([]UserDue{}, maps.Values(users))
	slices.SortFunc(list, func(a, b UserDue) int { return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.UID, b.UID)) })
	return list, err
}

// previewPurge returns an entry for each owner of files that are due, and one for each other rule
// that keeps some.
func (p *pass) previewPurge(ctx context.Context) ([]Entry, error) {
	users, err := p.due(ctx, DueQuery{})
	entries := []Entry{}
	for _, u := range users {
		entries = append(entries, Entry{
			Name: fmt.Sprintf("%d files of user %d", u.Files, u.UID), Time: u.First.Add(-p.PurgeAfter), Files: u.Files, Bytes: u.Bytes,
			Delete: true, Reason: "unused", NotBefore: u.notBefore,
		})
	}
	for _, rule := range slices.Sorted(maps.Keys(p.yielded)) {
		entries = append(entries, Entry{Name: "unused files in " + rule, Skip: true, Reason: "another rule covers them", OtherRule: rule})
	}
	entries = p.progress.Unhandled.appendTo(entries, "unused files")
	return p.crowded.appendTo(entries, "directories"), err
}
