package lastgood

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var errDown = errors.New("connection refused")

func users(s *Store) Table[string] { return Table[string]{Store: s, Service: Users, Kind: "user"} }

// settle passes the result of a lookup, which is a value, "denied" or "fails", and describes the answer.
func settle(s *Store, key, result string) string {
	a, _ := users(s).Settle(key, result, map[string]error{"denied": ErrDenied, "fails": errDown}[result])
	switch {
	case !a.Valid():
		return "waits"
	case !a.Found:
		return "denied"
	}
	return a.Value
}

func wantAnswer(t *testing.T, s *Store, key, result, want string) {
	t.Helper()
	if got := settle(s, key, result); got != want {
		t.Errorf("%s, whose lookup gives %q: got %q, want %q", key, result, got, want)
	}
}

func saved(t *testing.T, s *Store) (data []byte) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	s.Save(ctx, func(b []byte) error {
		data = b
		return nil
	})
	return data
}

func load(t *testing.T, data []byte) *Store {
	s := New(Config{})
	if err := s.Load(data); err != nil {
		t.Fatal(err)
	}
	return s
}

// TestSettle follows one user through removals and outages. The source sss never works, and must not count.
func TestSettle(t *testing.T) {
	type step struct {
		after        time.Duration
		ldap         bool
		result, want string
		reported     bool
	}
	known := step{0, true, "a", "a", false}
	for name, steps := range map[string][]step{
		"a change":            {known, {time.Second, true, "b", "b", false}},
		"a failure":           {known, {DefaultKeep - 1, true, "fails", "a", true}, {1, true, "fails", "waits", true}, known},
		"a removal":           {known, {DenialAfter - 1, true, "denied", "a", true}, {1, true, "denied", "denied", false}, {1, false, "fails", "denied", true}},
		"an outage":           {known, {DefaultKeep - 1, false, "denied", "a", true}, {1, false, "denied", "waits", true}, {time.Minute, true, "denied", "denied", false}},
		"missing groups":      {known, {time.Hour, false, "b", "a", true}},
		"a new user":          {{1, false, "denied", "waits", true}},
		"a new local account": {{1, false, "a", "a", true}, {1, false, "fails", "waits", true}},
		"an old denial":       {{1, true, "denied", "denied", false}, {DefaultKeep, false, "denied", "waits", true}},
	} {
		synctest.Test(t, func(t *testing.T) {
			ldap := true
			s := New(Config{Sources: func() map[string]bool { return map[string]bool{"ldap": ldap, "sss": false} }})
			settle(s, "other", "x")
			for i, x := range steps {
				time.Sleep(x.after)
				ldap = x.ldap
				if got := settle(s, "alice", x.result); got != x.want {
					t.Errorf("%s, step %d: got %q, want %q", name, i, got, x.want)
				}
				if got := s.Outages(); (len(got) > 0) != x.reported {
					t.Errorf("%s, step %d: the outages are %v", name, i, got)
				}
			}
			time.Sleep(shownFor + 1)
			if got := s.Outages(); got != nil {
				t.Errorf("%s: %v is reported although nothing is looked up", name, got)
			}
		})
	}
}

// TestWaitsEndWithOutage checks that a request that has waited in one outage does not count for the next.
func TestWaitsEndWithOutage(t *testing.T) {
	s := New(Config{})
	settle(s, "alice", "fails")
	s.NoteWaiting(Users)
	settle(s, "alice", "a")
	settle(s, "alice", "fails")
	if got := s.Outages(); len(got) != 1 || got[0].Waiting {
		t.Errorf("the outages are %v", got)
	}
}

// TestRestart checks that saved answers keep their age, also while the node is off, and that they expire if the clock has gone back.
func TestRestart(t *testing.T) {
	var data []byte
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{})
		settle(s, "\xff", "a")
		time.Sleep(time.Hour)
		data = saved(t, s)
		time.Sleep(DefaultKeep - time.Hour - 1)
		s = load(t, saved(t, load(t, data)))
		wantAnswer(t, s, "\xff", "fails", "a")
		wantAnswer(t, s, "\ufffd", "fails", "waits")
		time.Sleep(time.Nanosecond)
		wantAnswer(t, s, "\xff", "fails", "waits")
	})
	synctest.Test(t, func(t *testing.T) { wantAnswer(t, load(t, data), "\xff", "fails", "waits") })
}

func TestGolden(t *testing.T) {
	golden, err := os.ReadFile("../../testdata/golden/v9/lookups.json")
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		if got := saved(t, load(t, golden)); !bytes.Equal(got, golden) {
			t.Errorf("the file was rewritten as %s", got)
		}
	})
}

// TestFailedSaveIsRepeated lets one write fail. There must be exactly one more.
func TestFailedSaveIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, writes := New(Config{}), 0
		settle(s, "alice", "a")
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		s.Save(ctx, func([]byte) error {
			writes++
			if writes == 1 {
				return errDown
			}
			return nil
		})
		if writes != 2 {
			t.Errorf("got %d writes, want 2", writes)
		}
	})
}

// TestShare sends answers to a peer that is away at first. They must arrive once and with their
// age, and must not undo a removal that the peer has seen since.
func TestShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := New(Config{}), New(Config{})
		returns := time.Now().Add(time.Hour)
		var received atomic.Int64
		go a.Share(t.Context(), func() []string { return []string{"b"} }, func(_ context.Context, _ string, entries []Entry) error {
			if time.Now().Before(returns) {
				return errDown
			}
			received.Add(int64(len(entries)))
			b.Receive(entries)
			return nil
		})
		settle(a, "alice", "a")
		settle(a, "bob", "b")
		time.Sleep(time.Minute)
		settle(b, "bob", "denied")
		time.Sleep(DefaultKeep - time.Minute - 1)
		wantAnswer(t, b, "alice", "fails", "a")
		wantAnswer(t, b, "bob", "fails", "denied")
		time.Sleep(time.Nanosecond)
		wantAnswer(t, b, "alice", "fails", "waits")
		if got := received.Load(); got != 2 {
			t.Errorf("%d answers have arrived, want 2", got)
		}
	})
}

// TestBounds checks that invented names displace no real one, and that the Store's size is bounded.
func TestBounds(t *testing.T) {
	s, large := New(Config{}), strings.Repeat("x", 1<<20)
	settle(s, "alice", "a")
	for i := range 40 {
		s.Receive([]Entry{{ID: large[i:]}})
	}
	wantAnswer(t, s, "alice", "fails", "a")
	if s.bytes > 2*maxBytesForDenials {
		t.Errorf("denials take %d bytes", s.bytes)
	}
	value := []byte(large)
	for i := range 40 {
		s.Receive([]Entry{{ID: strconv.Itoa(i), Value: value}})
	}
	if s.bytes > maxBytes {
		t.Errorf("the answers take %d bytes", s.bytes)
	}
}

// FuzzLoad checks that a store which has accepted a file answers, and saves a file that it accepts again.
func FuzzLoad(f *testing.F) {
	golden, err := os.ReadFile("../../testdata/golden/v9/lookups.json")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(golden)
	f.Fuzz(func(t *testing.T, data []byte) {
		synctest.Test(t, func(t *testing.T) {
			s := New(Config{})
			if s.Load(data) != nil {
				return
			}
			s.Outages()
			wantAnswer(t, s, "ana", "1001", "1001")
			load(t, saved(t, s))
		})
	})
}
