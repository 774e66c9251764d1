package conf

import (
	"errors"
	"slices"
)

// UsesKerberos reports whether clients may use RPCSEC_GSS.
func (n *NFS) UsesKerberos() bool {
	return slices.ContainsFunc(n.Sec, func(s string) bool { return s != "sys" })
}

// checkSec validates nfs.sec.
func (n *NFS) checkSec() error {
	seen := map[string]bool{}
	for _, s := range n.Sec {
		if seen[s] {
			return errors.New("lists " + s + " twice")
		}
		seen[s] = true
	}
	switch {
	case len(n.Sec) == 0:
		return errors.New("is empty: give at least one of sys, krb5, krb5i, krb5p")
	case n.UsesKerberos() && n.Keytab == "":
		return errors.New("enables Kerberos: set nfs.keytab to a keytab with the nfs/NAME principals")
	}
	return nil
}
