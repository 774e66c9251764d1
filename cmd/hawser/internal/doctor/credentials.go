package doctor

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/web"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/tlsfiles"
	"github.com/hawserfs/hawser/nfsd/oncrpc/krb5"
)

// CheckCredentials returns an error if a server could not load the certificates, keys, keytab or token of a configuration.
func CheckCredentials(c conf.Config) error {
	_, err := loadCredentials(c)
	return err
}

// loadCredentials reads the files that a server with a configuration uses. It returns the
// certificates that it could read, also with an error.
func loadCredentials(c conf.Config) (bundles []tlsfiles.Bundle, faults error) {
	inspect := func(section string, p tlsfiles.Paths, vital bool) {
		found, err := tlsfiles.Inspect(section, p)
		faults = errors.Join(faults, err)
		for _, b := range found {
			b.Vital = vital
			bundles = append(bundles, b)
		}
	}
	if hasRole(c, "nfs") {
		inspect("nfs", tlsfiles.Paths{Cert: c.NFS.TLSCert, Key: c.NFS.TLSKey, ClientCA: c.NFS.TLSClientCA}, true)
	}
	if hasRole(c, "nfs") && c.NFS.UsesKerberos() {
		_, err := krb5.Open(c.NFS.Keytab)
		faults = errors.Join(faults, err)
	}
	if c.Listen.API != "" { // without it, the CSI driver cannot give a pod its volume
		inspect("api", tlsfiles.Paths{Cert: c.API.TLSCert, Key: c.API.TLSKey}, true)
	}
	if c.Listen.Web != "" {
		inspect("web", tlsfiles.Paths{Cert: c.Web.TLSCert, Key: c.Web.TLSKey}, false)
	}
	if c.Listen.Web != "" && c.Web.TokenFile != "" {
		faults = errors.Join(faults, web.CheckTokenFile(c.Web.TokenFile))
	}
	return bundles, faults
}

// checkCredentials checks that the credentials load, and that the certificates stay valid.
func checkCredentials(ctx context.Context, c conf.Config) findings {
	bundles, err := bounded(ctx, func() ([]tlsfiles.Bundle, error) { return loadCredentials(c) })
	f := reviewCredentials(err)
	for _, p := range certificateProblems(bundles, c.Node.Name) {
		severity := Warning
		if p.Severity == problem.Critical {
			severity = Error
		}
		f.add(severity, "security", "%s", p.Text).fix("replace that certificate, or remove it if it is no longer used")
	}
	return f
}

// reviewCredentials describes the error of loadCredentials, which may be nil.
func reviewCredentials(err error) (f findings) {
	if err == nil {
		return nil
	}
	for line := range strings.SplitSeq(err.Error(), "\n") {
		f.add(Error, "security", "%s", line)
	}
	return f
}

func certificateProblems(bundles []tlsfiles.Bundle, node string) (list problem.List) {
	for _, b := range bundles {
		if p, ok := b.Problem(node, time.Now()); ok {
			list = append(list, p)
		}
	}
	return list
}
