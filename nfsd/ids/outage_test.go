package ids

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/lastgood"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// restartInOutage returns the answers of a node that starts an hour after it has saved them, while LDAP is down. It needs a bubble.
func restartInOutage(t *testing.T) *lastgood.Store {
	data, err := os.ReadFile("../../testdata/golden/v9/lookups.json")
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Hour)
	kept := lastgood.New(lastgood.Config{Sources: func() map[string]bool { return map[string]bool{"ldap": false} }})
	if err := kept.Load(data); err != nil {
		t.Fatal(err)
	}
	return kept
}

// TestPrincipalsInOutage checks that saved principals keep their users, unless their realm has lost its trust, and that the others wait.
func TestPrincipalsInOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kept := restartInOutage(t)
		cfg := PrincipalsConfig{Realms: []string{"A.ORG"}, Kept: kept, Lookup: func(string) (User, error) { return User{}, ErrUnknown }}
		p, nobody := NewPrincipals(cfg), User{UID: Nobody, GID: Nobody}
		check := func(p *Principals, principal string, want User, wantErr error) {
			t.Helper()
			if got, err := p.Resolve(t.Context(), principal); !reflect.DeepEqual(got, want) || !errors.Is(err, wantErr) {
				t.Errorf("%s: got %v, %v, want %v, %v", principal, got, err, want, wantErr)
			}
			if got := kept.Outages(); len(got) != 1 || got[0].Waiting != (wantErr != nil) {
				t.Errorf("%s: the outages are %v", principal, got)
			}
		}
		check(p, "alice@A.ORG", User{UID: 5, GID: 6, GIDs: []uint32{6, 7}}, nil)
		check(p, "bob@A.ORG", nobody, nil)
		check(p, "carol@A.ORG", nobody, ErrUnavailable)
		cfg.Realms = []string{"B.ORG"}
		check(NewPrincipals(cfg), "alice@A.ORG", nobody, ErrUnavailable)
		time.Sleep(lastgood.DefaultKeep - time.Hour)
		check(p, "alice@A.ORG", nobody, ErrUnavailable)
	})
}

// TestGroupsAndNamesInOutage checks that saved groups and owner names are used, and that other users wait.
func TestGroupsAndNamesInOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limits := Limits{Kept: restartInOutage(t)}
		d := &directory{err: ErrUnknown}
		h := New(Config{Lookup: d.lookup, Limits: limits}).Handler(oncrpc.HandlerFunc(func(*oncrpc.Call, *xdr.Encoder) oncrpc.AcceptStat { return oncrpc.Success }))
		for uid, want := range map[uint32][]uint32{5: {6, 7}, 8: nil} {
			call := &oncrpc.Call{Cred: oncrpc.Cred{Sys: &oncrpc.AuthSys{UID: uid}}}
			h.ServeRPC(call, nil)
			if !slices.Equal(call.Cred.Sys.GIDs, want) || call.Cred.Unresolved() != (want == nil) {
				t.Errorf("user %d has the credential %+v", uid, call.Cred.Sys)
			}
		}
		n := NewNames(NamesConfig{Domains: []string{"d"}, Limits: limits, Lookup: func(string, bool) (uint32, error) { return 0, ErrUnknown }})
		if id, _ := n.ID(t.Context(), "alice@d", false); id != 5 {
			t.Errorf("alice has the id %d", id)
		}
		if _, _, err := n.Resolve(t.Context(), "carol@d", false); !errors.Is(err, ErrUnavailable) {
			t.Errorf("carol: got %v", err)
		}
	})
}

// TestNewUsersWaitBriefly hangs the directory. Only the first call may hold its request for long, whoever the users are.
func TestNewUsersWaitBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &directory{gate: make(chan struct{})}
		defer close(d.gate)
		g, began := New(Config{Lookup: d.lookup}), time.Now()
		for i := range uint32(101) {
			g.Of(t.Context(), i%40)
		}
		if got := time.Since(began); got > g.Wait+100*retryWait {
			t.Errorf("the calls waited for %v in all", got)
		}
	})
}

// flakyDNS fails while it has no records.
type flakyDNS struct{ records }

func (d *flakyDNS) LookupCNAME(ctx context.Context, host string) (string, error) {
	if d.records == nil {
		return "", errors.New("connection refused")
	}
	return d.records.LookupCNAME(ctx, host)
}

// TestDomainInOutage starts without DNS. The saved domain must apply until DNS answers.
func TestDomainInOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dns := new(flakyDNS)
		domain := keptDomain(restartInOutage(t), filepath.Join(t.TempDir(), "none"), "n1", dns)
		during := domain()
		dns.records = records{"n1": "n1.b.org."}
		time.Sleep(domainRetry)
		if after := domain(); during != "a.org" || after != "b.org" {
			t.Errorf("got the domains %s and %s, want a.org and b.org", during, after)
		}
	})
}
