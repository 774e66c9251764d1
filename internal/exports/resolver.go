package exports

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/internal/lastgood"
)

// A Resolver looks up hosts and netgroups. An empty result is a definite answer, and an
// error means that the answer is unknown. Its methods must return when ctx ends.
type Resolver interface {
	Addrs(ctx context.Context, host string) ([]netip.Addr, error)
	Names(ctx context.Context, addr netip.Addr) ([]string, error)
	// Netgroup returns the hosts of a netgroup and of those nested in it, or lastgood.ErrDenied.
	Netgroup(ctx context.Context, name string) ([]string, error)
}

const (
	maxNames         = 16 // of one address
	maxNetgroupBytes = 8 << 20
	getentNotFound   = 2 // an exit status
)

// systemResolver uses the node's name services.
type systemResolver struct{ dns *net.Resolver }

// Addrs confirms a missing name for each family. A lookup of both families returns the error that
// has arrived last, even with StrictErrors, so an empty AAAA answer can hide the failure of the A query.
func (r systemResolver) Addrs(ctx context.Context, host string) ([]netip.Addr, error) {
	for _, family := range []string{"ip", "ip4", "ip6"} {
		addrs, err := r.dns.LookupNetIP(ctx, family, host)
		if err = ignoreNotFound(err); err != nil || len(addrs) > 0 {
			return addrs, err
		}
	}
	return nil, nil
}

func (r systemResolver) Names(ctx context.Context, addr netip.Addr) ([]string, error) {
	names, err := r.dns.LookupAddr(ctx, addr.String())
	return names, ignoreNotFound(err)
}

func ignoreNotFound(err error) error {
	if e, ok := errors.AsType[*net.DNSError](err); ok && e.IsNotFound {
		return nil
	}
	return err
}

// Netgroup runs getent, which reaches NIS, LDAP and SSSD without cgo.
func (systemResolver) Netgroup(ctx context.Context, name string) ([]string, error) {
	cmd := exec.CommandContext(ctx, "getent", "netgroup", name)
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	out, err := io.ReadAll(io.LimitReader(pipe, maxNetgroupBytes+1))
	if len(out) > maxNetgroupBytes {
		err = errors.New("too many members")
	}
	err = errors.Join(err, pipe.Close(), cmd.Wait())
	if cmd.ProcessState.ExitCode() == getentNotFound {
		return nil, lastgood.ErrDenied
	}
	if err != nil {
		return nil, fmt.Errorf("getent: %w", err)
	}
	return netgroupHosts(string(out)), nil
}

// netgroupHosts parses "NAME (HOST,USER,DOMAIN)...". Like exports(5), it ignores empty hosts.
func netgroupHosts(text string) (hosts []string) {
	for _, triple := range strings.Split(text, "(")[1:] {
		host, _, _ := strings.Cut(triple, ",")
		if host = strings.TrimSpace(host); host != "" && host != "-" {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

func canonicalAddr(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }

func hasAddr(list []netip.Addr, addr netip.Addr) bool {
	return slices.ContainsFunc(list, func(a netip.Addr) bool { return canonicalAddr(a) == addr })
}

// confirmedNames returns the names of addr that resolve back to it. The owner of an
// address can put any name in its reverse record.
func confirmedNames(ctx context.Context, r Resolver, addr netip.Addr) (confirmed []string, _ error) {
	names, err := r.Names(ctx, addr)
	if err != nil {
		return nil, err
	}
	if len(names) > maxNames {
		return nil, fmt.Errorf("more than %d names", maxNames)
	}
	for _, name := range names {
		name = canonicalName(name)
		addrs, err := r.Addrs(ctx, name)
		if err != nil {
			return nil, err
		}
		if hasAddr(addrs, addr) {
			confirmed = append(confirmed, name)
		}
	}
	return confirmed, nil
}

// netgroupMembers returns the canonical names and addresses in a netgroup.
func netgroupMembers(ctx context.Context, r Resolver, name string) (map[string]bool, error) {
	hosts, err := r.Netgroup(ctx, name)
	members := make(map[string]bool, len(hosts))
	for _, host := range hosts {
		if addr, err := netip.ParseAddr(host); err == nil {
			host = canonicalAddr(addr).String()
		}
		members[canonicalName(host)] = true
	}
	return members, err
}
