package node

import (
	"testing"

	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/lastgood"
	"github.com/hawserfs/hawser/nfsd/ids"
)

// TestNames checks whose names are taken as owners: Linux gives some with Kerberos
// whether or not nfs.domain is set, and users type the machine's own domain.
func TestNames(t *testing.T) {
	t.Parallel()
	domain := ids.KeptDomain(lastgood.New(lastgood.Config{}))()
	realms := []string{"A.TEST", "B.TEST"}
	for _, c := range []struct {
		domain string
		realms []string
		owner  string
		want   bool
	}{
		{"", realms, "root@a.test", true},
		{"", realms, "root@b.test", true},
		{"", realms, "root@c.test", false},
		{"c.test", realms, "root@c.test", true},
		{"c.test", realms, "root@a.test", false},
		{"c.test", nil, "root@c.test", true},
		{"", nil, "root@" + domain, true},
		{"", realms, "root@" + domain, true},
		{"c.test", nil, "root@" + domain, false},
	} {
		id, ok := names(&conf.NFS{Domain: c.domain}, c.realms, ids.Limits{Kept: lastgood.New(lastgood.Config{})}).ID(t.Context(), c.owner, false)
		if id != 0 || ok != c.want {
			t.Errorf("%+v: %d, %v", c, id, ok)
		}
	}
}
