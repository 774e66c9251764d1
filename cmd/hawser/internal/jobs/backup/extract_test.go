package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func (s *site) lookup(path string) cluster.Ino {
	ino := root
	for name := range strings.FieldsFuncSeq(path, func(r rune) bool { return r == '/' }) {
		e, _ := s.View().Lookup(ino, name)
		ino = e.Ino
	}
	return ino
}

// subtree describes what a copy of the tree at a path must have, including which names are links to one file.
func (s *site) subtree(path string) string {
	v, first := s.View(), map[cluster.Ino]string{}
	var out strings.Builder
	var walk func(string, cluster.Ino)
	walk = func(path string, ino cluster.Ino) {
		if first[ino] == "" {
			first[ino] = path
		}
		a, _ := v.Inode(ino)
		target, _ := v.Readlink(ino)
		if a.Type == cluster.TypeDirectory {
			a.Size = 0
		}
		fmt.Fprintf(&out, "%q %q %v %o %q %q %x", path, first[ino], []any{a.Type, a.UID, a.GID, a.Size, a.Major, a.Minor, a.Mtime}, a.Mode, target, a.ACL, s.blockSums(ino))
		names, _ := v.Xattrs(ino)
		for _, name := range names {
			fmt.Fprintf(&out, " %q=%q", name, must(v.Xattr(ino, name)))
		}
		out.WriteByte('\n')
		var entries []volume.Dirent
		v.ReadDir(ino, 0, func(e *volume.Dirent) bool {
			entries = append(entries, *e)
			return true
		})
		slices.SortFunc(entries, func(a, b volume.Dirent) int { return strings.Compare(a.Name, b.Name) })
		for _, e := range entries {
			walk(path+"/"+e.Name, e.Ino)
		}
	}
	walk(".", s.lookup(path))
	return out.String()
}

func (s *site) beginExtract(o Options, source, name string) error {
	_, err := s.repo().Extract(s.t.Context(), s, o, source, root, "/main/"+name)
	return err
}

func (s *site) wantCopy(name, want string) {
	s.t.Helper()
	if got := s.subtree(name); got != want {
		s.t.Fatalf("got the files\n%.4000s\nwant\n%.4000s", got, want)
	}
	if strings.Contains(s.tree(), ".hawser-restore") {
		s.t.Error("the staging directory is left")
	}
}

func TestExtract(t *testing.T) {
	s := newSource(t)
	s.populate()
	s.backUp()
	s.mutate(60) // moves files into newer directories, and links them
	s.backUp()
	want := map[string]string{"/": s.subtree("/")}
	s.View().ReadDir(root, 0, func(e *volume.Dirent) bool {
		want["/main/"+e.Name] = s.subtree(e.Name)
		return true
	})
	for source, tree := range want {
		d := s.second()
		must(0, d.beginExtract(Options{}, source, "\xffcopy"))
		d.finish(TypeExtract)
		d.wantCopy("\xffcopy", tree)
	}
}

func TestExtractResumesAfterEachCommand(t *testing.T) {
	s := newSource(t)
	s.populate()
	big := s.file("big", 100<<10)
	s.do(volume.Link{Ino: big, Dir: s.make(volume.Create{Dir: root, Name: "newer", Type: cluster.TypeDirectory}), Name: "link"})
	s.backUp()
	d := s.second()
	must(0, d.beginExtract(Options{}, "", "copy"))
	s.backUp() // the job stays with its backup
	// An interruption can orphan the blob of a parallel write, so count the committed ones.
	var committed atomic.Int64
	eachCommand := func(b fsm.Body) bool {
		c, ok := b.(volume.Extract)
		batch, batched := b.(volume.ExtractFiles)
		committed.Add(int64(len(c.Update.Blobs) + len(batch.Blobs)))
		return ok || batched
	}
	for attempts := 0; d.runUntil(TypeExtract, eachCommand); attempts++ {
		if d.lookup("copy") != 0 {
			d.wantCopy("copy", s.subtree("/"))
		}
		if attempts > 100 {
			t.Fatal("the attempts repeat their work")
		}
	}
	if d.wantCopy("copy", s.subtree("/")); committed.Load() != 2 || d.status(TypeExtract).Last.Number != 1 {
		t.Errorf("committed %d blobs, want 2: %+v", committed.Load(), d.status(TypeExtract))
	}
}

// TestExtractFollowsNoSymbolicLink asks for a file through a link to its directory. That path must not be found.
func TestExtractFollowsNoSymbolicLink(t *testing.T) {
	s := newSource(t)
	s.file("f", 1)
	s.make(volume.Create{Dir: root, Name: "link", Type: cluster.TypeSymlink, Target: "."})
	s.backUp()
	wantError(t, s.beginExtract(Options{}, "link/f", "new"), "has no")
}

func TestExtractOverwritesNothing(t *testing.T) {
	s := newSource(t)
	s.file("f", 5000)
	s.backUp()
	wantError(t, s.beginExtract(Options{}, "f", "f"), "never overwrites")
	wantError(t, s.beginExtract(Options{}, "f/g", "new"), "has no")
	wantError(t, s.mirror(Options{Follow: true}).beginExtract(Options{}, "f", "new"), "read-only")

	must(0, s.beginExtract(Options{}, "f", "new"))
	stale := s.View().Jobs(TypeExtract)[0].Fence()
	s.file("new", 10)
	want := s.subtree("new")
	s.runUntil(TypeExtract, func(fsm.Body) bool { return len(StagingDirs(s.View())) > 0 })
	staging, _ := s.View().Inode(s.lookup(strings.TrimPrefix(s.status(TypeExtract).Staging, "/main")))
	if staging.Type != cluster.TypeDirectory || staging.Mode != 0 || staging.UID != 0 {
		t.Errorf("others can enter the staging directory %+v", staging)
	}
	wantError(t, s.attempt(t.Context(), TypeExtract), "was created meanwhile")
	s.wantCopy("new", want)
	late := volume.Extract{Fence: stale, Action: volume.ExtractLink, Dir: root, Name: "late", Update: volume.Update{UpdateKey: volume.UpdateKey{Kind: volume.UpdateEntry}, Child: s.lookup("f")}}
	if _, err := s.Propose(t.Context(), late, nil); !errors.Is(err, cluster.ECONFLICT) {
		t.Errorf("a command of an earlier run: got %v, want ECONFLICT", err)
	}
	s.do(volume.Remove{Dir: root, Name: "new"})
	must(0, s.beginExtract(Options{}, "f", "new"))
	s.finish(TypeExtract)
	s.wantCopy("new", s.subtree("f"))
}

// TestExtractBelowEachChildQuota restores a tree that exceeds the each-child limits of its new parent.
// It must appear with a quota of its own, also if an earlier release has built it under the quota
// of the staging directory. The parent's own limit must still stop it.
func TestExtractBelowEachChildQuota(t *testing.T) {
	s := newSource(t)
	s.populate()
	s.backUp()
	limits := volume.Limits{Hard: volume.Usage{Bytes: 1000, Inodes: 2}}
	target := func(kind volume.QuotaKind, dir cluster.Ino) volume.QuotaTarget {
		return volume.QuotaTarget{Kind: kind, ID: uint64(dir)}
	}
	begin := func() *site {
		d := s.second()
		d.do(volume.SetQuota{Target: target(volume.QuotaEachChild, root), Limits: limits})
		must(0, d.beginExtract(Options{}, "/", "alice"))
		return d
	}
	finish := func(d *site) {
		t.Helper()
		d.finish(TypeExtract)
		for d.View().Uncounted() > 0 {
			d.do(volume.CountQuotas{})
		}
		d.wantCopy("alice", s.subtree("/"))
		own, parent := d.View().Quota(target(volume.QuotaTree, d.lookup("alice"))), d.View().Quota(target(volume.QuotaTree, root))
		if own.Limits != limits || own.Used.Bytes <= limits.Hard.Bytes || own.Used.Bytes != parent.Used.Bytes || own.Used.Inodes != parent.Used.Inodes-1 {
			t.Errorf("got the quota %+v within %+v", own, parent)
		}
	}
	finish(begin())

	d := begin()
	progress := func() staging {
		_, c, _ := decodeJob(&d.View().Jobs(TypeExtract)[0])
		return c.Staging
	}
	d.runUntil(TypeExtract, func(fsm.Body) bool { return progress().Copy != 0 })
	d.do(volume.SetQuota{Target: target(volume.QuotaTree, progress().Ino), Limits: limits})
	finish(d)

	d = begin()
	d.do(volume.SetQuota{Target: target(volume.QuotaTree, root), Limits: volume.Limits{Hard: volume.Usage{Bytes: 1000}}})
	if err := d.attempt(t.Context(), TypeExtract); !errors.Is(err, cluster.EDQUOT) {
		t.Errorf("beyond the parent's limit: got %v, want EDQUOT", err)
	}
	d.wantNoCopy()
}

// wantNoCopy checks that the extraction has failed permanently, and has left nothing.
func (s *site) wantNoCopy() {
	s.t.Helper()
	top, _ := s.View().Inode(root)
	entries := 0
	s.View().ReadDir(root, 0, func(*volume.Dirent) bool { entries++; return true })
	if st := s.status(TypeExtract); st.State != Failed || st.Staging != "" || entries > 0 || len(s.View().Removals()) > 0 {
		s.t.Errorf("the job is %+v, and has left %d entries in %+v and the removals %v", st, entries, top, s.View().Removals())
	}
}

func TestExtractRetriesAnOutage(t *testing.T) {
	s := newSource(t)
	s.file("f", 200<<10)
	s.backUp()
	d := s.second()
	must(0, d.beginExtract(Options{}, "/", "copy"))
	writer := d.Writer
	d.Writer = unavailable{writer}
	if err := d.attempt(t.Context(), TypeExtract); !errors.Is(err, cluster.EAGAIN) || d.status(TypeExtract).State != Retrying {
		t.Errorf("got %v, and the job %+v", err, d.status(TypeExtract))
	}
	d.Writer = writer
	d.finish(TypeExtract)
	d.wantCopy("copy", s.subtree("/"))
}

// unavailable is a Writer whose disks do not answer.
type unavailable struct{ Writer }

func (unavailable) PutData(context.Context, cluster.Class, cluster.Ino, uint64, [][]byte) (volume.NewBlob, error) {
	return volume.NewBlob{}, cluster.EAGAIN
}

// TestExtractLargeAttributes checks that no command takes all the attributes of a small file that has the most.
func TestExtractLargeAttributes(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	labelled := s.file("labelled", 5000)
	for i := range 16 {
		s.do(volume.SetXattr{Ino: labelled, Name: fmt.Sprint(i), Value: make([]byte, 60<<10)})
	}
	s.file("other", 5)
	s.backUp()
	d := s.second()
	must(0, d.beginExtract(Options{}, "/", "copy"))
	if d.runUntil(TypeExtract, func(b fsm.Body) bool { return len(b.AppendTo(nil)) > 512<<10 }) {
		t.Error("one command has all the attributes")
	}
	d.wantCopy("copy", s.subtree("/"))
}

func TestExtractReportsGaps(t *testing.T) {
	s := newSource(t)
	s.tuning.batch = 1
	s.file("good", 5000)
	damaged := s.file("damaged", 5000)
	s.failReads(s.file("unreadable", 5000), cluster.EIO)
	s.backUp()
	s.damagePacks(damaged)
	d := s.second()
	must(0, d.beginExtract(Options{}, "good", "good"))
	if d.finish(TypeExtract); d.status(TypeExtract).State != Done {
		t.Errorf("a file without gaps: %+v", d.status(TypeExtract))
	}
	d = s.second()
	must(0, d.beginExtract(Options{}, "/", "all"))
	wantError(t, d.attempt(t.Context(), TypeExtract), "--partial")
	d.wantNoCopy()
	must(0, d.beginExtract(Options{Partial: true}, "/", "all"))
	d.finish(TypeExtract)
	st := d.status(TypeExtract)
	if d.wantCopy("all/good", s.subtree("good")); st.State != Incomplete || st.Gaps().Files != 2 || st.Gaps().First[1].Path != "/main/all/unreadable" {
		t.Errorf("got %+v, %v", st, st.Gaps())
	}
}
