package krb5

import (
	"strings"
	"testing"
)

func TestServiceNameIgnoresCase(t *testing.T) {
	for _, c := range []struct {
		keytab    []string // the ticket is encrypted with the key of the last
		requested string
		ok        bool
	}{
		{[]string{"nfs/server"}, "NFS/SERVER", true},
		{[]string{"NFS/Server"}, "nfs/server", true},
		{[]string{"NFS/server", "nfs/server"}, "nfs/server", true},
		{[]string{"nfs/server"}, "NFS/other", false},
		{[]string{"nfs/server", "host/server"}, "HOST/server", false},
	} {
		path, _ := makeKeytab(t, c.keytab...)
		a, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		_, kdc := makeKeytab(t, c.keytab[len(c.keytab)-1])
		for i := range kdc.Entries {
			kdc.Entries[i].Principal.Components = strings.Split(c.requested, "/")
		}
		ticket := defaultTicket()
		ticket.service = c.requested
		if _, err := a.Accept(ticket.token(t, kdc), peer); (err == nil) != c.ok {
			t.Errorf("ticket for %s, keytab %v: got error %v, want success=%v", c.requested, c.keytab, err, c.ok)
		}
	}
}
