package nfs4

import (
	"cmp"
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
)

// NFSv4 has no mount request. A mount creates a client record and then walks down from the root,
// so the exports refuse it at one of those steps. The client shows only an errno.

// admit returns nil if the caller may create client state, and logs a refusal.
func (c *compound) admit() error {
	err := c.view.Admit()
	c.logRefusal(err, "")
	return err
}

// logRefusedLookup logs the failure of a LOOKUP if the exports have caused it. The view returns
// a file with an error only then.
func (c *compound) logRefusedLookup(o *guard.Object, err error, name string) {
	if err != nil && o.File.Ino != 0 {
		c.logRefusal(err, name)
	}
}

// logRefusal logs an error of the view, unless the client will retry or negotiate a flavor.
// name is the refused directory, or "" for the root.
func (c *compound) logRefusal(err error, name string) {
	var reason string
	switch denied := errors.Is(err, cluster.EACCES); {
	case errors.Is(err, cluster.EPERM), denied && name == "" && c.view.RefusesPort():
		reason = "its export has the option secure, and its source port is not privileged"
	case denied && (name != "" || c.view.Untrusted()):
		reason = "its export does not allow this transport (see the options xprtsec and rdma)"
	case denied, errors.Is(err, cluster.ENOENT):
		reason = "no export admits it"
	default:
		return
	}
	c.p.warnRefusal.Do(func() {
		client := ""
		if c.call.Conn != nil {
			client = c.call.Conn.RemoteAddr().String()
		}
		c.p.log.Warn("refused an NFSv4 mount; see `hawser export check`", "client", client, "name", cmp.Or(name, "/"), "reason", reason)
	})
}
