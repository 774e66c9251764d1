package ids

import (
	"context"
	"errors"
	"reflect"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestPrincipals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		alice := User{UID: 1000, GID: 100, GIDs: []uint32{100, 27}}
		nobody := User{UID: Nobody, GID: Nobody}
		asked := 0
		p := NewPrincipals(PrincipalsConfig{Realms: []string{"A.ORG", "B.ORG"}, Lookup: func(name string) (User, error) {
			asked++
			if name == "alice" {
				return alice, nil
			}
			// Each name exists, so that only the rules keep a principal from being somebody.
			if name == "bob" {
				return User{}, ErrUnknown
			}
			return User{}, nil
		}})
		for _, c := range []struct {
			principal string
			want      User
			asked     int // in all so far
		}{
			{"alice@A.ORG", alice, 1},
			{"alice@B.ORG", alice, 1},
			{"bob@A.ORG", nobody, 2},
			{"alice@C.ORG", nobody, 2},
			{"alice@a.org", nobody, 2}, // realms are told apart by case (RFC 4120 §6.1)
			{"alice", nobody, 2},
			{"@A.ORG", nobody, 2},
			{"alice@A.ORG@C.ORG", nobody, 2},
			{"root@C.ORG@A.ORG", nobody, 2},
			{"root/admin@A.ORG", nobody, 2},
			{"nfs/client.a.org@A.ORG", nobody, 2},
			{"host/client.a.org@A.ORG", nobody, 2},
			{"CLIENT$@A.ORG", nobody, 2},
		} {
			if got := p.User(context.Background(), c.principal); !reflect.DeepEqual(got, c.want) || asked != c.asked {
				t.Errorf("%s: %+v, asked %d times", c.principal, got, asked)
			}
		}
	})
}

func TestSystemUser(t *testing.T) {
	u, err := SystemUser("root")
	if err != nil || u.UID != 0 || u.GID != 0 || len(u.GIDs) == 0 {
		t.Error(u, err)
	}
	if _, err := SystemUser("no such user, surely"); !errors.Is(err, ErrUnknown) {
		t.Error(err)
	}
}

func TestLookupBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPrincipals(PrincipalsConfig{Realms: []string{"R"}, Lookup: func(name string) (User, error) {
			time.Sleep(20 * time.Millisecond)
			uid, err := strconv.Atoi(name)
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
			switch name {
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
			if u, err := p.Resolve(t.Context(), c.name+"@R"); u.UID != c.uid || !errors.Is(err, c.err) {
				t.Errorf("%s: got %d, %v; want %d, %v", c.name, u.UID, err, c.uid, c.err)
			}
		}
	})
}
