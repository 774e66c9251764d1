package backup

import (
	"slices"
	"strings"
	"testing"
)

// FuzzManifest edits a backup's manifest, and gives it a valid checksum. Listing, verifying and restoring may fail,
// but must not panic or hang, and must not change the repository.
func FuzzManifest(f *testing.F) {
	f.Add("", "")
	f.Add(`"layers":[`, `"layers":[{},`)
	f.Add(`"layers"`, `"missing"`)
	f.Add(`"layers"`, `"gaps":{},"contents":{},"junctions":"../x","every":-1,"layers"`)
	f.Add(`"files":`, `"files":-`)
	f.Fuzz(func(t *testing.T, old, replacement string) {
		s := newSource(t)
		s.populate()
		want := s.backUp()
		id := must(s.repo().find(t.Context(), 0)).backupID
		text := string(must(s.repo().get(t.Context(), id.key())))
		edited := strings.Replace(text, old, replacement, 1)
		s.store.Set("main/"+id.key(), wrap(id.key(), []byte(edited)))
		keys := s.store.Keys()
		_, _, _ = s.repo().List(t.Context(), 10)
		verified := s.maintain(TypeVerify, Options{})
		d := s.second()
		_, err := d.repo().Restore(t.Context(), d, Options{}, nil)
		if err == nil {
			err = d.attempt(t.Context(), TypeRestore)
		}
		if edited == text {
			if verified != nil || err != nil {
				t.Fatalf("the intact backup gives %v and %v", verified, err)
			}
			d.wantTree(want)
		}
		if !slices.Equal(s.store.Keys(), keys) {
			t.Errorf("the objects were %q, and are %q", keys, s.store.Keys())
		}
	})
}
