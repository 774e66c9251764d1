package lifecycle

import (
	"bytes"
	"testing"
)

// FuzzManifest puts a foreign manifest or claim where a rule wants to copy. If the rule then deletes the entry, the
// bucket must have its data.
func FuzzManifest(f *testing.F) {
	f.Add([]byte(`{"digest":"1","objects":[{"key":"a/f","size":3,"etag":"x","file":"1","version":"2"}],"symlinks":{"a/l":"f"}}`), false)
	f.Add([]byte(`{"rule":"1","entry":"3","objects":[{"key":"a/f"},{"key":"../x"}],"recovered":true}`), true)
	f.Add([]byte(`null`), false)
	f.Fuzz(func(t *testing.T, text []byte, isClaim bool) {
		x := newFixture(t, Rule{Keep: 1, CopyTo: "r:p"}, "a/f=old", "b/f=new")
		dir := manifestDir
		if isClaim {
			dir = claimDir
		}
		x.bucket.Set("p/"+dir+"a.json", text)
		x.bucket.Set("p/other", []byte("foreign"))
		err := x.attempt()
		copied := false
		for _, key := range x.bucket.Keys() {
			data, _ := x.bucket.Get(key)
			copied = copied || bytes.Equal(data, []byte("old"))
		}
		if deleted := x.View().InodeBelow(x.dir, "a") == 0; deleted && !copied || !deleted && err == nil {
			t.Errorf("deleted: %v, copied: %v, error: %v", deleted, copied, err)
		}
		if data, _ := x.bucket.Get("p/other"); string(data) != "foreign" {
			t.Error("another object has changed")
		}
	})
}
