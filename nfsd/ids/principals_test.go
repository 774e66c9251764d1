package ids

import (
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/lastgood"
)

// TestPrincipals maps principals with a database of short and qualified names. Each must become its own
// user or nobody, and only one of the server's realms may become root.
func TestPrincipals(t *testing.T) {
	database := map[string]uint32{
		"root": 0, "toor": 0, "alice": 1000, "backup": 34, "failing": 35, "backup@a.org": 2001, "carol@a.org": 2002,
		"carol@k.org": 3002, "admin@k.org": 0, "dave@lower.org": 4001,
		// These names exist, so that only the rules keep a principal from being somebody.
		"": 0, "root/admin": 0, "nfs/client.a.org": 0, "host/client.a.org@a.org": 1, "CLIENT$": 0, "CLIENT$@k.org": 1, "root@C.ORG": 0,
	}
	asked := 0
	p := NewPrincipals(PrincipalsConfig{
		Realms: []string{"A.ORG", "B.ORG", "lower.org"}, LocalRealms: []string{"PEOPLE.ORG"}, Wait: time.Hour,
		Lookup: func(name string) (User, error) {
			asked++
			uid, known := database[name]
			switch {
			case name == "failing@a.org":
				return User{}, errors.New("no answer")
			case !known:
				return User{}, ErrUnknown
			}
			return User{UID: uid, GID: 100, GIDs: []uint32{100, 27}}, nil
		},
	})
	for principal, uid := range map[string]uint32{
		"alice@A.ORG": 1000, "alice@B.ORG": 1000, "root@A.ORG": 0, "bob@A.ORG": Nobody,
		"carol@A.ORG": 2002, "backup@A.ORG": 2001, "failing@A.ORG": Nobody, "carol@B.ORG": Nobody,

		"alice@PEOPLE.ORG": 1000, "root@PEOPLE.ORG": Nobody, "toor@PEOPLE.ORG": Nobody,
		"carol@K.ORG": 3002, "alice@K.ORG": Nobody, "root@K.ORG": Nobody, "admin@K.ORG": Nobody,

		// Realms differ by case (RFC 4120 §6.1). U+212A is the Kelvin sign, whose lower case is k.
		"alice@a.org": Nobody, "carol@a.org": Nobody, "carol@k.org": Nobody, "carol@\u212a.ORG": Nobody,
		"dave@lower.org": 4001, "dave@LOWER.ORG": Nobody,

		"alice": Nobody, "alice@": Nobody, "@A.ORG": Nobody, "alice@A.ORG@C.ORG": Nobody, "root@C.ORG@A.ORG": Nobody,
		"carol@a.org@PEOPLE.ORG": Nobody, "root/admin@A.ORG": Nobody, "nfs/client.a.org@A.ORG": Nobody,
		"host/client.a.org@A.ORG": Nobody, "CLIENT$@A.ORG": Nobody, "CLIENT$@K.ORG": Nobody,
	} {
		want := User{UID: uid, GID: 100, GIDs: []uint32{100, 27}}
		if uid == Nobody {
			want = User{UID: Nobody, GID: Nobody}
		}
		if got := p.User(t.Context(), principal); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want user %d", principal, got, uid)
		}
	}
	asked = 0
	if p.User(t.Context(), "alice@A.ORG").UID != 1000 || p.User(t.Context(), "bob@A.ORG").UID != Nobody || asked != 0 {
		t.Errorf("the cached principals took %d lookups", asked)
	}
}

// TestDirectoryOffline lets the directory deny its users for a while, as an SSSD that is offline or stopped does. A user who
// was known must keep that id at first, must not become a local namesake, and must be back soon afterwards, also if the site then uses short names.
func TestDirectoryOffline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var database map[string]uint32
		p := NewPrincipals(PrincipalsConfig{Realms: []string{"A.ORG"}, Lookup: func(name string) (User, error) {
			uid, known := database[name]
			if !known {
				return User{}, ErrUnknown
			}
			return User{UID: uid}, nil
		}})
		online := map[string]uint32{"backup": 34, "backup@a.org": 2001, "carol@a.org": 2002}
		for _, step := range []struct {
			name          string
			after         time.Duration
			database      map[string]uint32
			backup, carol uint32
		}{
			{"online", 0, online, 2001, 2002},
			{"offline", p.TTL, map[string]uint32{"backup": 34}, 2001, 2002},
			{"offline for long, or removed", lastgood.DenialAfter - p.TTL, map[string]uint32{"backup": 34}, Nobody, Nobody},
			{"online again", 30 * time.Second, online, 2001, 2002},
			{"short names", p.TTL, map[string]uint32{"backup": 2001, "carol": 2002}, 2001, 2002},
		} {
			time.Sleep(step.after)
			database = step.database
			backup, carol := p.User(t.Context(), "backup@A.ORG").UID, p.User(t.Context(), "carol@A.ORG").UID
			if backup != step.backup || carol != step.carol {
				t.Errorf("%s: got users %d and %d, want %d and %d", step.name, backup, carol, step.backup, step.carol)
			}
		}
	})
}

// TestLocalNamesake restarts a node while the directory denies its users. Once any user of a realm has had a
// qualified name, no principal of that realm may get a local account, except root. Other realms keep theirs.
func TestLocalNamesake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		database := map[string]User{
			"root": {local: true}, "alice": {UID: 1000, local: true}, "bob": {UID: 1001, local: true}, "dave": {UID: 2004},
			"alice@a.org": {UID: 2001}, "bob@a.org": {UID: 2002},
		}
		cfg := PrincipalsConfig{Realms: []string{"A.ORG", "B.ORG"}, Kept: lastgood.New(lastgood.Config{}), Lookup: func(name string) (User, error) {
			if u, known := database[name]; known {
				return u, nil
			}
			return User{}, ErrUnknown
		}}
		NewPrincipals(cfg).User(t.Context(), "alice@A.ORG")
		delete(database, "alice@a.org")
		delete(database, "bob@a.org")
		restarted := NewPrincipals(cfg)
		for principal, want := range map[string]uint32{"alice@A.ORG": 2001, "bob@A.ORG": Nobody, "root@A.ORG": 0, "dave@A.ORG": 2004, "bob@B.ORG": 1001} {
			if got := restarted.User(t.Context(), principal).UID; got != want {
				t.Errorf("%s: got user %d, want %d", principal, got, want)
			}
		}
	})
}

// TestNobodyIsLoggedOnce repeats principals without users, after many machines. Each must be logged once with its
// remedy, the log must be bounded, and a principal beyond that bound must be logged later.
func TestNobodyIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		p := NewPrincipals(PrincipalsConfig{
			Realms: []string{"A.ORG"}, Logger: slog.New(slog.NewTextHandler(&log, nil)),
			Lookup: func(string) (User, error) { return User{}, ErrUnknown },
		})
		for i := range 2 * logBurst {
			p.User(t.Context(), fmt.Sprintf("host/c%d@A.ORG", i))
		}
		if got := strings.Count(log.String(), "\n"); got != logBurst {
			t.Errorf("%d machines were logged, want %d", got, logBurst)
		}
		for _, c := range []struct{ principal, want string }{
			{"bob@A.ORG", `tried="bob@a.org, bob"`},
			{"bob@C.ORG", "nfs.local_realms"},
			{fmt.Sprintf("host/c%d@A.ORG", logBurst), "its machine"},
		} {
			log.Reset()
			for range 3 {
				p.User(t.Context(), c.principal)
				time.Sleep(time.Hour)
			}
			if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, c.principal) || !strings.Contains(got, c.want) {
				t.Errorf("%s: got %q, want one line with %s", c.principal, got, c.want)
			}
		}
	})
}

func TestSystemUser(t *testing.T) {
	u, err := systemUser("root", nil)
	if err != nil || u.UID != 0 || u.GID != 0 || len(u.GIDs) == 0 || !u.local {
		t.Error(u, err)
	}
	if _, err := systemUser("no such user, surely", nil); !errors.Is(err, ErrUnknown) {
		t.Error(err)
	}
}

// TestRefuseAlias checks which answers to a qualified name count. winbind's name for the same account does, but
// an account with another name or of another domain does not.
func TestRefuseAlias(t *testing.T) {
	lookup := func(name string, _ bool) (uint32, error) {
		id, ok := map[string]uint32{`lab.test\bob`: 7, `ad.lab.test\bob`: 7, `other.test\bob`: 8}[name]
		if !ok {
			return 0, ErrUnknown
		}
		return id, nil
	}
	for _, c := range []struct {
		asked, found string
		want         error
	}{
		{"bob@lab.test", "Bob@lab.test", nil},
		{"bob@lab.test", `LAB\bob`, nil},
		{"bob@ad.lab.test", `LAB\bob`, nil},
		{"bob@lab.test", "bob", ErrUnknown},
		{"bob@lab.test", `LAB\robert`, ErrUnknown},
		{"bob@partner.test", `LAB\bob`, ErrUnknown},
		{"bob@lab.partner.test", `LAB\bob`, ErrUnknown},
		{"bob@other.test", `LAB\bob`, ErrUnknown},
		{"bob@lab.test@other.test", `LAB\bob`, ErrUnknown},
	} {
		if err := refuseAlias(c.asked, c.found, "7", false, lookup); !errors.Is(err, c.want) {
			t.Errorf("%s for %s: got %v, want %v", c.found, c.asked, err, c.want)
		}
	}
}

// TestIsLocalAccount checks that a domain's first label identifies an account only in a local realm.
func TestIsLocalAccount(t *testing.T) {
	for asked, want := range map[string]bool{"bob@lab.test": true, "bob@lab.partner.test": false, "bob@other.test": false, "eve@lab.test": false} {
		if got := isLocalAccount(asked, `LAB\bob`, []string{"LAB.TEST", "OTHER.TEST"}); got != want {
			t.Errorf("%s: got %v, want %v", asked, got, want)
		}
	}
}

func TestLookupBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPrincipals(PrincipalsConfig{Realms: []string{"R"}, Lookup: func(name string) (User, error) {
			time.Sleep(20 * time.Millisecond)
			uid, err := strconv.Atoi(strings.TrimSuffix(name, "@r"))
			return User{UID: uint32(uid)}, err
		}})
		var wg sync.WaitGroup
		for uid := range 100 {
			wg.Go(func() {
				if got := p.User(t.Context(), strconv.Itoa(uid)+"@R").UID; got != uint32(uid) {
					t.Errorf("got uid %d, want %d", got, uid)
				}
			})
		}
		wg.Wait()
	})
}

func TestResolveUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPrincipals(PrincipalsConfig{Realms: []string{"R"}, Lookup: func(name string) (User, error) {
			switch strings.TrimSuffix(name, "@r") {
			case "failing":
				return User{}, errors.New("connection refused")
			case "unknown":
				return User{}, ErrUnknown
			}
			time.Sleep(7 * time.Second) // longer than one wait
			return User{UID: 1000}, nil
		}})
		for _, c := range []struct {
			name string
			uid  uint32
			err  error
		}{
			{"failing", Nobody, ErrUnavailable},
			{"failing", Nobody, ErrUnavailable},
			{"unknown", Nobody, nil},
			{"slow", Nobody, ErrUnavailable},
			{"slow", 1000, nil},
		} {
			time.Sleep(3 * time.Second) // the client waits before it retries
			if u, err := p.Resolve(t.Context(), c.name+"@R"); u.UID != c.uid || !errors.Is(err, c.err) {
				t.Errorf("%s: got %d, %v; want %d, %v", c.name, u.UID, err, c.uid, c.err)
			}
		}
	})
}
