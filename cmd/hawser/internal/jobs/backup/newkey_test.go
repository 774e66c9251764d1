package backup

import (
	"bytes"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// useDestination makes the site's further calls go to another prefix of its remote.
func (s *site) useDestination(name string) {
	s.location = Location{Name: "vault:" + name, Remote: 1, Path: name + "/"}
}

// wantKey creates a job for a destination, and checks the key that the destination then has.
func (s *site) wantKey(destination, requested, want string) {
	s.t.Helper()
	s.useDestination(destination)
	must(0, s.createWithKey(OnSchedule, requested))
	if got := s.repo().KeyName(); got != want {
		s.t.Errorf("%s has the key %q, want %q", destination, got, want)
	}
}

// wantKeyRefused checks that a call fails without writing anything.
func (s *site) wantKeyRefused(destination, requested, text string) {
	s.t.Helper()
	s.useDestination(destination)
	before := s.store.Keys()
	wantError(s.t, s.createWithKey(NowFull, requested), text)
	if got := s.store.Keys(); !slices.Equal(got, before) {
		s.t.Errorf("the store has %q, want %q", got, before)
	}
}

// TestRecoveredVolumeStaysEncrypted restores an encrypted backup, and promotes a standby of it. Their
// new destinations must get its key, and must be refused if that cannot be found.
func TestRecoveredVolumeStaysEncrypted(t *testing.T) {
	s, _ := newEncryptedSource(t)
	s.file("f", 5000)
	s.backUp()
	restored, late, standby := s.restored(0), s.restored(0), s.mirror(Options{Follow: true})
	restored.wantKey("restored", "", "old")

	standby.followTo(1)
	must(0, s.createWithKey(OnSchedule, "new"))
	must(standby.Stores.Promote(t.Context(), standby, true, nil))
	standby.finish(TypeRestore)
	standby.wantKey("promoted", "", "new")

	must(0, s.store.Delete(t.Context(), "main/"+headerKey))
	late.wantKeyRefused("late", "", "restored from encrypted backups")
	late.wantKey("late", NoKey, "")
}

// TestUnintendedPlaintext gives a recovered volume a plain schedule without a record of consent, as
// earlier releases did. It must be reported until a command gives NoKey.
func TestUnintendedPlaintext(t *testing.T) {
	s, _ := newEncryptedSource(t)
	s.backUp()
	schedule := func(s *site, destination, key string, want ...string) {
		t.Helper()
		s.useDestination(destination)
		must(s.Stores.Create(t.Context(), s, s.location, OnSchedule, func(o *Options) { o.Key, o.Every = key, time.Hour }))
		if got := UnintendedPlaintext(s.View()); !slices.Equal(got, want) {
			t.Errorf("after %s with the key %q: got %q, want %q", destination, key, got, want)
		}
	}
	restored := s.restored(0)
	schedule(restored, "encrypted", "")
	schedule(restored, "plain", NoKey)
	j, _ := restored.View().Job(volume.JobKey{Type: TypeBackup, Name: "vault:plain"})
	spec, _, err := decodeJob(&j)
	must(0, err)
	spec.PlainOnRequest = false
	j.Spec = marshal(spec)
	must(restored.PutJob(t.Context(), j))
	schedule(restored, "plain", "", "vault:plain")
	schedule(restored, "plain", NoKey)
	schedule(restored, "plain", "")
	schedule(s, "not-restored", NoKey)
}

func TestGoldenPlainOnRequest(t *testing.T) {
	stored := bytes.TrimSpace(must(os.ReadFile(goldenV6Dir + "/../v7/backup-plain.json")))
	got, _, err := decodeJob(&volume.Job{Spec: stored})
	if err != nil || !got.PlainOnRequest || !bytes.Equal(marshal(got), stored) {
		t.Errorf("got %s, %v", marshal(got), err)
	}
}

// TestFurtherDestinations checks which key a new destination of a volume with encrypted backups gets,
// and that NoKey never turns encryption off.
func TestFurtherDestinations(t *testing.T) {
	s, keys := newEncryptedSource(t)
	s.wantKey("second", "", "old")
	s.wantKey("plain", NoKey, "")
	s.wantKey("plain", "", "")
	s.wantKey("third", "new", "new")
	s.wantKeyRefused("fourth", "", "the keys")
	s.wantKeyRefused("main", NoKey, "cannot be converted")
	must(0, s.store.Delete(t.Context(), "main/"+headerKey))
	s.wantKeyRefused("main", NoKey, "cannot be converted")
	keys.ofRemote = keys.byName["new"].ID()
	s.wantKeyRefused("fourth", NoKey, "takes no plaintext")
	s.wantKey("fourth", "", "new")
}
