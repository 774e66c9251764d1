package ids

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked []string
		fail := error(nil)
		n := NewNames(NamesConfig{Domains: []string{"lab", "example.org"}, Max: 2, Lookup: func(name string, group bool) (uint32, error) {
			asked = append(asked, name)
			switch {
			case fail != nil:
				return 0, fail
			case name == "alice" && !group:
				return 1000, nil
			case name == "staff" && group:
				return 50, nil
			}
			return 0, ErrUnknown
		}})
		for _, c := range []struct {
			owner string
			group bool
			id    uint32
			ok    bool
			asks  int // in all so far
		}{
			{"alice@example.org", false, 1000, true, 1},
			{"alice@EXAMPLE.ORG", false, 1000, true, 1},
			{"alice@LAB", false, 1000, true, 1},
			{"alice", false, 0, false, 1},
			{"@example.org", false, 0, false, 1},
			{"NETWORK@", false, 0, false, 1},
			{"alice@example.com", false, 0, false, 2},
			{"staff@example.org", true, 50, true, 3},
			{"staff@example.org", true, 50, true, 3},
			{"alice@example.org", true, 0, false, 5},
		} {
			if id, ok := n.ID(context.Background(), c.owner, c.group); id != c.id || ok != c.ok || len(asked) != c.asks {
				t.Errorf("%+v: %d %v, asked %d times", c, id, ok, len(asked))
			}
		}
		known := 0
		n.known.Range(func(any, any) bool { known++; return true })
		if known > 2 {
			t.Errorf("%d names are remembered", known)
		}
		// What is known outlives a failure.
		n.ID(context.Background(), "alice@example.org", false)
		time.Sleep(time.Hour)
		fail = errors.New("no answer")
		if id, ok := n.ID(context.Background(), "alice@example.org", false); id != 1000 || !ok {
			t.Error(id, ok)
		}
		if _, ok := n.ID(context.Background(), "bob@example.org", false); ok {
			t.Error("bob is known")
		}
	})
}

// TestQualifiedNames resolves the spellings of Linux and of users with a database of short and qualified
// names. A name of a foreign domain must not find a local entry, and each refusal must be logged once.
func TestQualifiedNames(t *testing.T) {
	database := map[string]uint32{"users": 100, "users@ad.org": 2000, "project@ad.org": 2001, "project@child.ad.org": 3001}
	var log strings.Builder
	n := NewNames(NamesConfig{
		Domains: []string{"AD.ORG"}, DefaultDomain: func() string { return "localdomain" },
		Wait: time.Hour, Logger: slog.New(slog.NewTextHandler(&log, nil)),
		Lookup: func(name string, _ bool) (uint32, error) {
			if database[name] == 0 {
				return 0, ErrUnknown
			}
			return database[name], nil
		},
	})
	for owner, want := range map[string]uint32{
		"users@ad.org": 100, "users@localdomain": 100, "users@ad.org@ad.org": 2000, "users@ad.org@localdomain": 2000,
		"project@ad.org": 2001, "project@child.ad.org": 3001, "project@child.ad.org@ad.org": 3001,
	} {
		if id, ok := n.ID(t.Context(), owner, true); id != want || !ok || log.Len() > 0 {
			t.Errorf("%s: got %d, %v, want %d; the log has %q", owner, id, ok, want, &log)
		}
	}
	for owner, remedy := range map[string]string{
		"users@other.org": "nfs.domain", "users@ad.org@other.org": "nfs.domain", "none@ad.org": "user database", "users": "NAME@DOMAIN",
	} {
		log.Reset()
		for range 2 {
			if id, ok := n.ID(t.Context(), owner, true); ok {
				t.Errorf("%s is group %d", owner, id)
			}
		}
		got := log.String()
		if strings.Count(got, "name="+owner) != 1 || !strings.Contains(got, remedy) || !strings.Contains(got, "ad.org, localdomain") {
			t.Errorf("%s: got %q, want one line with %s and the domains", owner, got, remedy)
		}
	}
}

func TestNamesWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stuck := make(chan struct{})
		defer close(stuck)
		n := NewNames(NamesConfig{Domains: []string{"d"}, Wait: time.Millisecond, MaxBusy: 1, Lookup: func(string, bool) (uint32, error) {
			<-stuck
			return 1, nil
		}})
		for _, name := range []string{"a@d", "a@d", "b@d"} {
			if _, ok := n.ID(context.Background(), name, false); ok {
				t.Error(name, "is known")
			}
		}
	})
}

func TestSystemName(t *testing.T) {
	if id, err := SystemName("root", false); id != 0 || err != nil {
		t.Error(id, err)
	}
	for _, group := range []bool{false, true} {
		if _, err := SystemName("no such name, surely", group); !errors.Is(err, ErrUnknown) {
			t.Error(err)
		}
	}
}
