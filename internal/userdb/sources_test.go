package userdb

import (
	"slices"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func TestDirectorySources(t *testing.T) {
	got := directorySources("passwd: files [NOTFOUND=continue UNAVAIL=return] ldap # sss\n#group: winbind\ngroup:ldap systemd\nhosts: dns\nnetgroup: nis\n")
	if want := []string{"ldap", "nis"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := localAccount("root:x:0\n# a: b\ndaemon:x:1\n"); got != "daemon" {
		t.Errorf("the local account is %q", got)
	}
}

// TestProbe asks the real getent about a source that has the account, one that denies it, and one that is unavailable.
func TestProbe(t *testing.T) {
	if _, _, err := run("getent", "-s", "files", "passwd", "root"); err != nil {
		testtier.Missing(t, "needs the getent of glibc")
	}
	for _, c := range []struct {
		source, account string
		want            bool
	}{{"files", "root", true}, {"files", "no-such-user", true}, {"nosuchmodule", "root", false}} {
		if answers, known := probe(c.source, c.account); answers != c.want || !known {
			t.Errorf("%+v: got %v, %v", c, answers, known)
		}
	}
}
