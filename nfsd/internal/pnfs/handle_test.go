package pnfs

import (
	"bytes"
	"reflect"
	"testing"
)

// FuzzParseHandle checks that only an issued handle is accepted, and only from its owner.
func FuzzParseHandle(f *testing.F) {
	key, want := &[32]byte{1}, Handle{File: []byte("file"), Client: 7, Generation: 9}
	issued := want.Encode(key, "a")
	f.Add("a", issued)
	f.Add("b", issued)
	f.Add("a", want.Encode(&[32]byte{2}, "a"))
	for i := range issued {
		changed := bytes.Clone(issued)
		changed[i] ^= 1
		f.Add("a", changed)
		f.Add("a", issued[:i])
	}
	f.Fuzz(func(t *testing.T, owner string, b []byte) {
		got, ok := ParseHandle(key, owner, b)
		if ok != (owner == "a" && bytes.Equal(b, issued)) || ok && !reflect.DeepEqual(got, want) {
			t.Fatalf("ParseHandle(%q, %x) = %+v, %v", owner, b, got, ok)
		}
	})
}
