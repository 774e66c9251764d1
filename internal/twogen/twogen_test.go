package twogen

import (
	"slices"
	"testing"
)

// wantKeys checks which of the keys below 100 a map has.
func wantKeys(t *testing.T, m *Map[int, string], want ...int) {
	t.Helper()
	var got []int
	for key := range 100 {
		if _, ok := m.Get(key); ok {
			got = append(got, key)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the keys %v, want %v", got, want)
	}
}

// TestRotate checks that an entry ends with the second rotation, even if it was read and nothing was added.
func TestRotate(t *testing.T) {
	var m Map[int, string]
	wantKeys(t, &m)
	m.Put(1, "")
	m.Rotate()
	m.Put(2, "")
	wantKeys(t, &m, 1, 2)
	if n := m.YoungLen(); n != 1 {
		t.Errorf("the young generation has %d entries, want 1", n)
	}
	m.Rotate()
	wantKeys(t, &m, 2)
	m.Rotate()
	wantKeys(t, &m)
}

// TestKeyInBothGenerations checks that the earlier value of a key never comes back.
func TestKeyInBothGenerations(t *testing.T) {
	var m Map[int, string]
	for _, value := range []string{"earlier", "later"} {
		m.Rotate()
		m.Put(1, value)
		m.Put(2, value)
	}
	if got, _ := m.Get(1); got != "later" {
		t.Errorf("Get returns %q", got)
	}
	if got, _ := m.Renew(1, 10); got != "later" {
		t.Errorf("Renew returns %q", got)
	}
	m.Delete(1)
	wantKeys(t, &m, 2)
	m.Clear()
	wantKeys(t, &m)
}

// TestPutBounded fills both generations, and checks that the next entry displaces only the old generation.
func TestPutBounded(t *testing.T) {
	var m Map[int, string]
	for key := range 6 {
		m.PutBounded(key, "", 3)
	}
	wantKeys(t, &m, 0, 1, 2, 3, 4, 5)
	m.PutBounded(6, "", 3)
	wantKeys(t, &m, 3, 4, 5, 6)
}

// TestRenew fills both generations. Only the renewal of an old entry may rotate them, and that entry must stay.
func TestRenew(t *testing.T) {
	var m Map[int, string]
	for key := range 4 {
		m.PutBounded(key, "value", 2)
	}
	if _, ok := m.Renew(9, 2); ok {
		t.Error("Renew has found a key that was never stored")
	}
	m.Renew(3, 2)
	wantKeys(t, &m, 0, 1, 2, 3)
	if got, ok := m.Renew(0, 2); !ok || got != "value" {
		t.Errorf("got %q, %v for an old entry", got, ok)
	}
	wantKeys(t, &m, 0, 2, 3)
}

// TestNoAllocations checks that a map that does not grow allocates nothing.
func TestNoAllocations(t *testing.T) {
	var m Map[[16]byte, int]
	key := [16]byte{1}
	allocations := testing.AllocsPerRun(100, func() {
		m.PutBounded(key, 1, 10)
		m.Get(key)
		m.Renew(key, 10)
		m.Delete(key)
	})
	if allocations != 0 {
		t.Errorf("got %v allocations", allocations)
	}
}
