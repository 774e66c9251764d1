package objcrypt

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func randomBytes(n int) []byte {
	data := make([]byte, n)
	must(rand.NewChaCha8([32]byte{}).Read(data))
	return data
}

func TestEveryRangeTakesOneRequest(t *testing.T) {
	key, store := GenerateKey(), objtest.New()
	for _, size := range []int{1, PackageSize - 1, PackageSize, PackageSize + 1, 3 * PackageSize, 3*PackageSize + 7} {
		data := randomBytes(size)
		sealed := must(key.Seal("o", data))
		if size > 16 && bytes.Contains(sealed, data[:16]) || !bytes.Equal(must(key.Open("o", sealed)), data) {
			t.Fatalf("%d bytes: the object has plaintext, or does not decrypt", size)
		}
		store.Set("moved/o", sealed)
		o := Object{Store: store, Key: key, Prefix: "moved/", Name: "o"}
		if size%PackageSize != 0 {
			o.Size = int64(size)
		}
		edges := []int{0, 1, PackageSize - 1, PackageSize, PackageSize + 1, 2 * PackageSize, size - 1, size}
		for _, off := range edges {
			for _, end := range edges {
				if off >= end || end > size {
					continue
				}
				got, before := make([]byte, end-off), store.Count(objstore.OpRead)
				if err := o.Read(t.Context(), int64(off), got); err != nil || !bytes.Equal(got, data[off:end]) || store.Count(objstore.OpRead) != before+1 {
					t.Fatalf("%d to %d of %d bytes: wrong bytes or several requests (error: %v)", off, end, size, err)
				}
			}
		}
		if err := o.Read(t.Context(), int64(size), make([]byte, 1)); !errors.Is(err, objstore.ErrChanged) {
			t.Errorf("a read past %d bytes: got %v", size, err)
		}
	}
}

func TestAlteredObjectsAreRefused(t *testing.T) {
	const p = sealedPackageSize
	key, data := GenerateKey(), randomBytes(2*PackageSize)
	sealed := must(key.Seal("o", data))
	// renumbered returns a package with the nonce that makes it valid at the other position.
	renumbered := func(pkg []byte) []byte {
		pkg = bytes.Clone(pkg)
		pkg[headerSize-4] ^= 1
		return pkg
	}
	cases := map[string][]byte{
		"another name":         must(key.Seal("other", data)),
		"another key":          must(GenerateKey().Seal("o", data)),
		"plaintext":            slices.Concat(data, data[:64]),
		"empty":                {},
		"without its end":      sealed[:p],
		"cut within a package": sealed[:p+20],
		"swapped packages":     slices.Concat(sealed[p:], sealed[:p]),
		"without its start":    renumbered(sealed[p:]),
		"two versions":         slices.Concat(sealed[:p], must(key.Seal("o", data))[p:]),
	}
	for _, i := range slices.Concat(rand.Perm(headerSize+1), []int{p - 1, p + 4, p + headerSize - 1, 2*p - 1}) {
		flipped := bytes.Clone(sealed)
		flipped[i] ^= 0x80
		cases[fmt.Sprint("byte ", i)] = flipped
	}
	store := objtest.New()
	o := Object{Store: store, Key: key, Name: "o"}
	for name, altered := range cases {
		store.Set("o", altered)
		_, err := key.Open("o", altered)
		if read := o.Read(t.Context(), 0, make([]byte, len(data))); !errors.Is(err, ErrAltered) || !errors.Is(read, ErrAltered) && !errors.Is(read, objstore.ErrChanged) {
			t.Errorf("%s: got %v and %v", name, err, read)
		}
	}
	if _, err := key.Open("o", append(bytes.Clone(sealed), 0)); !errors.Is(err, ErrAltered) {
		t.Errorf("an extended object: got %v", err)
	}
	store.Set("o", slices.Concat(sealed[:p], renumbered(sealed[:p])))
	if err := o.Read(t.Context(), PackageSize, make([]byte, 10)); !errors.Is(err, ErrAltered) {
		t.Errorf("a package that was moved to the start of a range: got %v", err)
	}
}

func TestKeyFile(t *testing.T) {
	key := GenerateKey()
	text := key.Text()
	for _, file := range []string{text, key.File(), "\ufeff" + strings.ReplaceAll(key.File(), "\n", "\r\n"), strings.ReplaceAll(key.File(), "\n", "\r"), "\n  " + text + " # vault\n\n"} {
		if got, err := ParseKey(file); err != nil || !bytes.Equal(got.Bytes(), key.Bytes()) {
			t.Errorf("%q: got %v, %v", file, got, err)
		}
	}
	at := len(KeyPrefix) + 5
	typo := text[:at] + map[bool]string{true: "B", false: "A"}[text[at] == 'A'] + text[at+1:]
	for _, file := range []string{"", "# only a comment", "a passphrase", text[:len(text)-1], text + "A", typo, text + "\n" + text, "\xff\xfeh\x00a\x00"} {
		if _, err := ParseKey(file); err == nil || strings.Contains(err.Error(), text[at+1:at+12]) {
			t.Errorf("%q: got %v, want an error without the key", file, err)
		}
	}
	if got, want := fmt.Sprintf("%v %+[1]v %#[1]v", key), strings.Repeat(" [key "+key.ID().String()+"]", 3)[1:]; got != want {
		t.Errorf("a key prints as %s", got)
	}
}

func BenchmarkSeal(b *testing.B) {
	key, data := GenerateKey(), randomBytes(8<<20)
	b.SetBytes(int64(len(data)))
	for b.Loop() {
		must(key.Seal("o", data))
	}
}

// FuzzObject damages an encrypted object. Whatever still decrypts, whole or as a range, must be the original data.
func FuzzObject(f *testing.F) {
	key, data := GenerateKey(), randomBytes(PackageSize+100)
	good := must(key.Seal("o", data))
	f.Add(uint32(0), []byte{}, uint32(0), uint32(5))
	f.Add(uint32(2), []byte{1}, uint32(0), uint32(0))
	f.Add(uint32(sealedPackageSize), []byte{0, 0, 0xff, 0xff}, uint32(116), uint32(PackageSize))
	f.Fuzz(func(t *testing.T, at uint32, flips []byte, cut, off uint32) {
		sealed := bytes.Clone(good)
		for i, bits := range flips {
			sealed[(int(at)+i)%len(sealed)] ^= bits
		}
		sealed = sealed[:len(sealed)-int(cut)%len(sealed)]
		if got, err := key.Open("o", sealed); (err == nil) != bytes.Equal(sealed, good) || err == nil && !bytes.Equal(got, data) {
			t.Errorf("got %d bytes and the error %v", len(got), err)
		}
		if _, err := key.Open("o", flips); err == nil && len(flips) > 0 {
			t.Errorf("%x decrypts", flips)
		}
		store, got := objtest.New(), make([]byte, 50)
		store.Set("o", sealed)
		first := int(off) % (len(data) - len(got))
		err := Object{Store: store, Key: key, Name: "o", Size: int64(len(data))}.Read(t.Context(), int64(first), got)
		if err == nil && !bytes.Equal(got, data[first:][:len(got)]) {
			t.Errorf("wrong bytes at %d", first)
		}
	})
}
