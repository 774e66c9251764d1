package main

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"
)

// TestPageStoreKeepsBytes compares random writes, of which half repeat a page, with those to a slice.
func TestPageStoreKeepsBytes(t *testing.T) {
	const size, longest = 8 << 20, 16 * diskPage
	s, err := newPageStore(size)
	if err != nil {
		t.Fatal(err)
	}
	want := make([]byte, size)
	rng := rand.New(rand.NewPCG(1, 0))
	for i := range 500 {
		data := make([]byte, longest)
		_, _ = io.ReadFull(newContent(i), data)
		if i%2 == 0 {
			data = bytes.Repeat(data[:diskPage], longest/diskPage)
		}
		data = data[:rng.IntN(longest)]
		offset := rng.IntN(size - longest)
		s.write(offset, data)
		copy(want[offset:], data)
	}
	for offset := 0; offset < size; {
		length := min(rng.IntN(longest), size-offset)
		got := bytes.Join(s.read(offset, length), nil)
		if !bytes.Equal(got, want[offset:][:length]) {
			t.Fatalf("the %d bytes at %d differ", length, offset)
		}
		offset += length
	}
}

// TestPageStoreSharesRepeatedPages writes a repeated page at an offset that is not aligned.
func TestPageStoreSharesRepeatedPages(t *testing.T) {
	s, err := newPageStore(4 << 20)
	if err != nil {
		t.Fatal(err)
	}
	page := make([]byte, diskPage)
	_, _ = io.ReadFull(newContent(1), page)
	s.write(100, bytes.Repeat(page, 256))
	if used := pagesPerSlab - len(s.slab)/diskPage; used != 3 {
		t.Errorf("%d pages are stored, want the first, the last and one for the rest", used)
	}
}
