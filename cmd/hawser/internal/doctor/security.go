package doctor

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/exports"
)

func checkAccess(ctx context.Context, c conf.Config, client *api.Client, s member.Status) (f findings) {
	f = reviewPeerTLS(s)
	list, err := ask(ctx, client.Exports)
	if err != nil {
		f.add(Warning, "security", "the exports were not checked: %v", err)
		return f
	}
	return append(f, reviewExports(list, slices.Contains(c.NFS.Sec, "sys"))...)
}

func reviewPeerTLS(s member.Status) (f findings) {
	if s.PeerTLS != "required" {
		f.add(Error, "security", "any host that reaches the peer port can read or destroy all data").asRisk().fix("run `hawser cluster secure`")
	}
	return f.orOK("security", "nodes require mutual TLS")
}

func reviewExports(list []api.Export, authSys bool) (f findings) {
	for _, e := range list {
		path := bytename.Path(e.Exact()).Word()
		for _, problem := range []string{e.Problem, e.Notice} {
			if problem != "" {
				f.add(Warning, "security", "export %s: %s", path, problem).fix("see `hawser export list`")
			}
		}
		for _, text := range e.Clients {
			rule, err := exports.ParseRule(text)
			if err != nil {
				f.add(Warning, "security", "export %s %s was not checked: %v", path, text, err)
				continue
			}
			p, allowed := rule.Options.For(exports.Sys)
			if !allowed {
				p, allowed = rule.Options.For(exports.None)
				p.AllSquash = true
			}
			if !allowed || !authSys {
				continue
			}
			anyHost := (rule.Client == "*" || strings.HasSuffix(rule.Client, "/0")) && rule.Options.Transports != exports.MutualTLS
			const narrow = "export to your clients' network with `hawser export add`, then drop this export rule with `hawser export remove`"
			switch {
			case anyHost && !p.ReadOnly:
				f.add(Error, "security", "export %s %s lets any host write", path, text).asRisk().fix(narrow)
			case anyHost:
				f.add(Warning, "security", "export %s %s lets any host read", path, text).fix(narrow)
			case p.AllSquash:
			case !rule.Options.Secure:
				f.add(Warning, "security", "export %s %s lets unprivileged programs claim any user id", path, text).fix("remove `insecure`, or require Kerberos with sec=")
			case !p.RootSquash && !e.Claim: // a claim has a rule for each node, and trusts root by default
				f.add(Note, "security", "export %s %s trusts root on those clients", path, text).fix("keep no_root_squash for administrators' hosts only")
			}
		}
	}
	return f.orOK("security", "no export is open to every host")
}

// checkSecrets checks the modes of the files that give control of the node.
func checkSecrets(ctx context.Context, c conf.Config, file string) findings {
	return reviewSecrets(c, file, func(path string) (fs.FileInfo, error) {
		return bounded(ctx, func() (fs.FileInfo, error) { return os.Stat(path) })
	})
}

func reviewUnchecked(c conf.Config, path string, err error) (f findings) {
	switch path { // by mistake, a hook can be a command line with a password
	case c.Addresses.Hook:
		path = "addresses.hook"
	case c.Health.Hook:
		path = "health.hook"
	}
	f.add(Error, "security", "cannot check %s: %v", path, cmp.Or(errors.Unwrap(err), err)).fix("install the file, or correct the setting that names it")
	return f
}

// reviewSecrets is checkSecrets with the caller's way to look at a file.
func reviewSecrets(c conf.Config, file string, stat func(string) (fs.FileInfo, error)) (f findings) {
	const secret, trusted = 0o006, 0o002
	nodeKey := filepath.Join(c.Node.Data, "node.key")
	for _, want := range []struct {
		path   string
		forbid fs.FileMode
	}{
		{nodeKey, secret},
		{c.NFS.Keytab, secret},
		{c.NFS.TLSKey, secret},
		{c.Web.TLSKey, secret},
		{c.Web.TokenFile, secret},
		{file, trusted},
		{c.Addresses.Hook, trusted},
		{c.Health.Hook, trusted},
	} {
		if want.path == "" {
			continue
		}
		switch info, err := stat(want.path); {
		case err != nil && want.path == nodeKey: // optional, and checkDisks reports on its directory
		case err != nil:
			f = append(f, reviewUnchecked(c, want.path, err)...)
		case info.Mode()&want.forbid != 0:
			f.add(Warning, "security", "%s is open to all local users (mode %04o)", want.path, info.Mode().Perm()).fix("run `chmod o=` on it")
		}
	}
	return f
}

func reviewListeners(c conf.Config) (f findings) {
	if exposed(c.Listen.Metrics) {
		f.add(Note, "security", "listen.metrics (%s) has no authentication", c.Listen.Metrics).fix("admit only Prometheus to that port")
	}
	if hasRole(c, "nfs") && slices.Contains(c.NFS.Sec, "sys") && c.NFS.TLSCert == "" {
		f.add(Note, "security", "with sec=sys, NFS traffic is not encrypted and clients choose their user ids").fix("on an untrusted network, use Kerberos (nfs.sec) or TLS (nfs.tls_cert)")
	}
	return f
}
