package migrate

import (
	"errors"
	"os"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
)

// TestRefusesAnotherFileSystem changes only the origin of a source, before a pass and during one.
func TestRefusesAnotherFileSystem(t *testing.T) {
	first := source.Origin{Created: 1, Scheme: "nfs4.2", Handle: "01"}
	for origin, refused := range map[source.Origin]bool{
		first: false, {Scheme: "nfs3", Handle: "02"}: false, {}: false,
		{Created: 2, Scheme: "nfs4.2", Handle: "01"}: true, {Created: 1, Scheme: "nfs4.2", Handle: "02"}: true,
	} {
		s := newSite(t)
		s.fingerprint = &source.Fingerprint{Root: "file id 2", Origin: first}
		s.write("f", 1)
		s.migrate(Options{})
		check(s.begin(withDelete, false))
		s.fingerprint.Origin = origin
		if x := s.attempt(); x.Active() != refused {
			t.Errorf("%+v: the pass has the error %q", origin, x.Job.Error)
		}
		if err := s.begin(withDelete, false); errors.Is(err, cluster.ECONFLICT) != refused {
			t.Errorf("%+v: %v", origin, err)
		}
	}
}

// TestRefusesAnUnfamiliarSource replaces a source by one with the same fingerprint, which an earlier
// release has stored without an origin. No pass may change anything until one is forced.
func TestRefusesAnUnfamiliarSource(t *testing.T) {
	s := newSite(t)
	s.fingerprint = &source.Fingerprint{Root: "file id 2"}
	s.write("alice/thesis", 1)
	s.write("README", 1)
	s.migrate(Options{})
	s.migrate(withDelete)
	check(os.Rename(s.dir, s.dir+".old"))
	s.write("alice/.profile", 1)
	s.write("README", 2)
	s.fingerprint.Origin.Created = 1
	for _, o := range []Options{{}, withDelete, withDelete} {
		check(s.begin(o, false))
		if x := s.attempt(); x.Active() || x.Work != (Work{}) || x.Job.Error == "" {
			t.Fatalf("with %+v, the pass ended as %+v: %q", o, x.Cursor, x.Job.Error)
		}
	}
	s.expectNames("README", "alice", "alice/thesis")
	check(s.begin(withDelete, true))
	s.attempt()
	s.expectEqual()
}

// TestNearlyEmptySourceDeletesNothing leaves only lost+found and an excluded name in the source.
func TestNearlyEmptySourceDeletesNothing(t *testing.T) {
	s := newSite(t)
	s.write("alice/thesis", 1)
	s.write("lost+found/#12", 1)
	s.migrate(Options{})
	check(errors.Join(os.RemoveAll(s.path("alice")), os.Remove(s.path("lost+found/#12"))))
	s.write("x.tmp", 1)
	check(s.begin(Options{Delete: true, Overwrite: true, Exclude: []string{"*.tmp"}}, true))
	if x := s.attempt(); x.Active() || x.Phase == Done {
		t.Errorf("the pass ended as %+v: %q", x.Cursor, x.Job.Error)
	}
	s.expectNames("alice", "alice/thesis", "lost+found", "lost+found/#12")
}
