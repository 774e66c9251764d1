package backup

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

// testKeys implements Keyring.
type testKeys struct {
	byName   map[string]*objcrypt.Key
	ofRemote cluster.KeyID
}

func (k *testKeys) Key(id cluster.KeyID) (*objcrypt.Key, error) {
	if key := k.byName[k.KeyName(id)]; key != nil {
		return key, nil
	}
	return nil, cluster.ENOENT.Errorf("no key %v", id)
}

func (k *testKeys) KeyNamed(name string) (cluster.KeyID, error) {
	if key := k.byName[name]; key != nil {
		return key.ID(), nil
	}
	return 0, cluster.ENOENT.Errorf("no key %s", name)
}

func (k *testKeys) KeyName(id cluster.KeyID) string {
	for name, key := range k.byName {
		if key.ID() == id {
			return name
		}
	}
	return ""
}

func (k *testKeys) RemoteKey(cluster.RemoteID) (cluster.KeyID, error) { return k.ofRemote, nil }

// withKeys gives a site these keys and no others.
func (s *site) withKeys(byName map[string]*objcrypt.Key) *testKeys {
	keys := &testKeys{byName: byName}
	s.Stores.Keys = keys
	return keys
}

func (s *site) createWithKey(when Trigger, name string) error {
	_, err := s.Stores.Create(s.t.Context(), s, s.location, when, func(o *Options) { o.Key = name })
	return err
}

// newEncryptedSource returns a volume whose destination is encrypted with the key "old".
func newEncryptedSource(t *testing.T) (*site, *testKeys) {
	s := newSource(t).withoutCheckpoints()
	keys := s.withKeys(map[string]*objcrypt.Key{"old": objcrypt.GenerateKey(), "new": objcrypt.GenerateKey()})
	must(0, s.createWithKey(OnSchedule, "old"))
	return s, keys
}

func TestEncryptedBackup(t *testing.T) {
	s, keys := newEncryptedSource(t)
	s.populate()
	s.do(s.writeBytes(s.file("a telling name", 0), 0, bytes.Repeat([]byte("telling content "), 10_000)))
	first := s.backUp()
	s.mutate(20)
	second := s.backUp()
	for _, key := range s.store.Keys() {
		data, _ := s.store.Get(key)
		for _, text := range []string{"telling", magic, `"volume`, "cookie_key", "segments"} {
			if bytes.Contains(data, []byte(text)) {
				t.Errorf("the object %s contains %q", key, text)
			}
		}
	}

	// Another cluster has the key under another name, and the objects under another prefix.
	moved := objtest.New()
	for _, key := range s.store.Keys() {
		data, _ := s.store.Get(key)
		moved.Set("copy/"+key, data)
	}
	d := newSite(t, moved, 2)
	d.location.Path = "copy/main/"
	d.withKeys(map[string]*objcrypt.Key{"old": objcrypt.GenerateKey()})
	_, err := d.Stores.Open(t.Context(), d.location)
	if wantError(t, err, keys.byName["old"].ID().String()); errors.Is(err, cluster.ENOENT) {
		t.Error("a missing key looks like a missing repository")
	}
	d.withKeys(map[string]*objcrypt.Key{"theirs": keys.byName["old"]})
	d.restored(1).wantTree(first)
	must(0, d.beginExtract(Options{}, "a telling name", "copy"))
	d.finish(TypeExtract)
	must(0, d.maintain(TypePrune, keep(1)))
	must(0, d.maintain(TypeVerify, Options{}))
	d.restored(0).wantTree(second)
}

func TestEncryptedBackupDetectsChanges(t *testing.T) {
	s, _ := newEncryptedSource(t)
	s.file("f", 100_000)
	s.backUp()
	names := s.store.Keys()
	for i, key := range names {
		original, _ := s.store.Get(key)
		other, _ := s.store.Get(names[(i+1)%len(names)])
		flipped := bytes.Clone(original)
		flipped[len(flipped)/2] ^= 1
		for how, data := range map[string][]byte{"changed": flipped, "truncated": original[:len(original)-1], "swapped": other} {
			s.store.Set(key, data)
			r, err := s.Stores.Open(t.Context(), s.location)
			if err == nil {
				_, err = r.Junctions(t.Context(), 0) // as the command does first
			}
			if err == nil {
				d := s.second()
				must(r.Restore(t.Context(), d, Options{}, &takeOver))
				err = d.attempt(t.Context(), TypeRestore)
			}
			if !errors.Is(err, errDamaged) || !strings.Contains(err.Error(), key) {
				t.Errorf("%s is %s: got %v, want it named as damaged", key, how, err)
			}
		}
		s.store.Set(key, original)
	}
}

func TestKeyRotation(t *testing.T) {
	s, keys := newEncryptedSource(t)
	s.file("f", 5000)
	first := s.backUp()
	standby := s.mirror(Options{Follow: true})
	theirs := standby.withKeys(map[string]*objcrypt.Key{"old": keys.byName["old"]})
	standby.followTo(1)
	oldID, newID := keys.byName["old"].ID(), keys.byName["new"].ID()
	wantUsers := func(id cluster.KeyID, want int) {
		t.Helper()
		if got := slices.Concat(s.Stores.KeyUsers(t.Context(), s, id), standby.Stores.KeyUsers(t.Context(), standby, id)); len(got) != want {
			t.Errorf("got the users %q, want %d", got, want)
		}
	}
	wantUsers(oldID, 2)
	wantUsers(newID, 0)

	must(0, s.createWithKey(OnSchedule, "new"))
	delete(keys.byName, "old")
	s.file("g", 5000)
	second := s.backUp()
	if job := s.status(TypeBackup); job.Options.Key != "new" || job.Last.Full {
		t.Errorf("got %+v, want an incremental backup with the new key", job)
	}
	s.restored(1).wantTree(first)

	wantError(t, standby.attempt(t.Context(), TypeRestore), "is encrypted")
	theirs.byName["new"] = keys.byName["new"]
	standby.followTo(2)
	standby.wantTree(second)
	wantError(t, standby.repo().CheckKey("old"), "encrypted with key new")
	must(0, standby.repo().CheckKey("new"))
	wantUsers(oldID, 0)
	wantUsers(newID, 2)
	must(0, s.store.Delete(t.Context(), "main/"+headerKey))
	wantUsers(oldID, 1) // the standby cannot tell
}

// Nothing may depend on a key until its removal has become impossible.
func TestKeyIsClaimedBeforeUse(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	keys := s.withKeys(map[string]*objcrypt.Key{"old": objcrypt.GenerateKey(), "new": objcrypt.GenerateKey()})
	var refusal error
	s.Stores.RetainKey = func(ctx context.Context, id cluster.KeyID) error {
		if len(s.Stores.KeyUsers(ctx, s, id)) != 1 {
			t.Error("a removal that begins now would not find the job")
		}
		return refusal
	}
	removed := cluster.ENOENT.Errorf("the key was removed")

	refusal = removed
	if err := s.createWithKey(Now, "old"); !errors.Is(err, cluster.ENOENT) || s.status(TypeBackup).State != Cancelled {
		t.Fatalf("a new destination: got %v and the job %+v, want a refusal and no active job", err, s.status(TypeBackup))
	}
	refusal = nil
	must(0, s.createWithKey(OnSchedule, "old"))
	s.file("f", 5000)
	want := s.backUp()

	refusal = removed
	if err := s.createWithKey(OnSchedule, "new"); !errors.Is(err, cluster.ENOENT) || s.repo().KeyName() != "old" {
		t.Fatalf("a rotation: got %v and the key %s, want a refusal and the old key", err, s.repo().KeyName())
	}
	s.ahead = 2 * claimLifetime
	if users := s.Stores.KeyUsers(t.Context(), s, keys.byName["new"].ID()); len(users) == 0 {
		t.Error("a clock that has jumped ahead ends the claim")
	}
	s.ahead = 0
	s.expireClaim()
	if users := s.Stores.KeyUsers(t.Context(), s, keys.byName["new"].ID()); len(users) > 0 {
		t.Errorf("the abandoned key is still used by %q", users)
	}
	s.restored(0).wantTree(want)
}

// expireClaim has the effect of waiting for claimLifetime.
func (s *site) expireClaim() {
	must(durable.Update(s.t.Context(), s, volume.JobKey{Type: TypeBackup, Name: s.location.Name}, func(j *volume.Job) error {
		spec, _, err := decodeJob(j)
		spec.Claim.Until = 1
		j.Spec = marshal(spec)
		return err
	}))
}

// A second rotation runs to its end while the first is about to write the header.
func TestOverlappingRotations(t *testing.T) {
	s, keys := newEncryptedSource(t)
	keys.byName["other"] = objcrypt.GenerateKey()
	s.file("f", 5000)
	want := s.backUp()
	wantHeld := func(when string, names ...string) {
		t.Helper()
		for name, key := range keys.byName {
			if users := s.Stores.KeyUsers(t.Context(), s, key.ID()); (len(users) > 0) != slices.Contains(names, name) {
				t.Errorf("%s, key %s has the users %q", when, name, users)
			}
		}
	}
	s.Stores.RetainKey = func(_ context.Context, id cluster.KeyID) error {
		if id == keys.byName["new"].ID() {
			must(0, s.createWithKey(OnSchedule, "other"))
			wantHeld("during the first rotation", "new", "other")
		}
		return nil
	}
	must(0, s.createWithKey(OnSchedule, "new"))
	wantHeld("after both rotations", "new", "other")

	s.expireClaim()
	wantHeld("after the claim's lifetime", "new")
	s.store.SetFault(func(objtest.Request) error { return errors.New("unreachable") })
	wantHeld("while the header cannot be read", "new", "other")
	s.store.SetFault(nil)

	must(0, s.createWithKey(OnSchedule, "old"))
	wantHeld("after a rotation that ran alone", "old")
	s.restored(0).wantTree(want)
}

// A call that opened the repository before a rotation must not record the previous key.
func TestStaleKeyIsNotRecorded(t *testing.T) {
	s, _ := newEncryptedSource(t)
	stale := s.repo()
	must(0, s.createWithKey(OnSchedule, "new"))
	j, _ := s.View().Job(volume.JobKey{Type: TypeBackup, Name: s.location.Name})
	spec, _, _ := decodeJob(&j)
	wantError(t, stale.releaseClaim(&spec, nil), "another command")
	_, err := s.Stores.adoptKey(t.Context(), s, stale, &spec, "")
	wantError(t, err, "another command")
}

func TestNoFallbackToPlaintext(t *testing.T) {
	const headerObject = "main/" + headerKey
	s, keys := newEncryptedSource(t)
	s.file("f", 5000)
	refused := func(err error, text string) {
		t.Helper()
		if wantError(t, err, text); !slices.Equal(s.store.Keys(), []string{headerObject}) {
			t.Fatalf("the destination got %q", s.store.Keys())
		}
	}

	// The key is missing.
	old := keys.byName["old"]
	delete(keys.byName, "old")
	refused(s.attempt(t.Context(), TypeBackup), "is encrypted")
	keys.byName["old"] = old

	// A plain header with the same identity replaces the encrypted one.
	s.store.Set(headerObject, wrap(headerKey, marshal(s.repo().header)))
	refused(s.attempt(t.Context(), TypeBackup), "not encrypted")
	refused(s.createWithKey(NowFull, ""), "unencrypted destination")
	refused(s.repo().CheckKey("old"), "not encrypted")

	// The destination is emptied, and the job starts again.
	must(0, s.store.Delete(t.Context(), headerObject))
	if must(0, s.createWithKey(NowFull, "")); s.repo().KeyName() != "old" {
		t.Error("the new repository is not encrypted")
	}

	// A plain destination stays readable, but gets no backup once its remote has a key.
	s = newSource(t)
	s.Stores.Keys = keys
	s.file("f", 5000)
	want := s.backUp()
	wantError(t, s.createWithKey(Now, "old"), "cannot be converted")
	s.request(Now)
	keys.ofRemote = old.ID()
	wantError(t, s.attempt(t.Context(), TypeBackup), "unencrypted destination")
	s.restored(0).wantTree(want)
	s.location = Location{Name: "vault:second", Remote: 1, Path: "second/"}
	if s.request(Now); s.repo().KeyName() != "old" {
		t.Error("a new destination did not get the key of its remote")
	}
}

func TestGoldenEncryptedBackup(t *testing.T) {
	dir := must(filepath.Abs(goldenV6Dir))
	s := newSource(t).withoutCheckpoints()
	s.Stores.Directories, s.location = []string{dir}, Location{Name: "golden", Path: dir + "/backup-encrypted"}
	s.withKeys(map[string]*objcrypt.Key{"golden": must(objcrypt.ParseKey(string(must(os.ReadFile(dir + "/backup-encrypted.key")))))})
	s.restored(1).wantTree(string(must(os.ReadFile(dir + "/backup-encrypted.txt"))))
	var job volume.Job
	job.Spec = must(os.ReadFile(dir + "/backup-encrypted-job.json"))
	if spec, _, err := decodeJob(&job); err != nil || spec.Key != "golden" || spec.Repository != s.repo().header || !spec.Claim.has(7) || spec.Claim.Until != 8 || !spec.Claim.Shared {
		t.Errorf("got the job %+v, %v", spec, err)
	}
}
