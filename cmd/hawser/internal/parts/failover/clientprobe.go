package failover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/tcpprobe"
)

// msgProbeClient asks a node to probe a client from one of its addresses. The body
// is "SERVER:PORT CLIENT". The reply is ENXIO if the client does not answer. Never change the value.
const msgProbeClient = "probe client"

// msgResetClient asks a node to reset a client's connections to one of its addresses.
// The body is "SERVER CLIENT". Never change the value.
const msgResetClient = "reset client"

// resetClient implements nfs4.Config.ResetClient.
func (f *FrontEnd) resetClient(ctx context.Context, server, client netip.Addr) {
	for _, s := range f.dataServers() {
		if s.Addr.Addr() == server {
			// If this fails, the client waits for its own timeout.
			_ = f.cfg.Member.Tell(ctx, s.Node, member.Message{Kind: msgResetClient, Body: fmt.Appendf(nil, "%s %s", server, client)})
		}
	}
}

func (f *FrontEnd) answerResetRequest(m *member.Message) error {
	from, to, _ := strings.Cut(string(m.Body), " ")
	server, serverErr := netip.ParseAddr(from)
	client, clientErr := netip.ParseAddr(to)
	if serverErr != nil || clientErr != nil {
		return cluster.EINVAL.Errorf("malformed %q message", m.Kind)
	}
	f.server.Disconnect(server, client)
	return nil
}

// probeClient implements nfs4.Config.ProbeClient. A server that is no floating address is this node's own.
func (f *FrontEnd) probeClient(ctx context.Context, server netip.AddrPort, client netip.Addr) (bool, error) {
	for _, s := range f.dataServers() {
		if s.Addr.Addr() != server.Addr() {
			continue
		}
		err := f.cfg.Member.Tell(ctx, s.Node, member.Message{Kind: msgProbeClient, Body: fmt.Appendf(nil, "%s %s", server, client)})
		if errors.Is(err, cluster.ENXIO) {
			return false, nil
		}
		return err == nil, err
	}
	return f.probeFromHere(ctx, server, client)
}

// A Prober reports whether a client answers packets from one of this node's addresses.
type Prober func(ctx context.Context, server netip.AddrPort, client netip.Addr) (bool, error)

func (f *FrontEnd) probeFromHere(ctx context.Context, server netip.AddrPort, client netip.Addr) (bool, error) {
	if f.cfg.Probe != nil {
		return f.cfg.Probe(ctx, server, client)
	}
	return tcpprobe.Answers(ctx, server, client)
}

func (f *FrontEnd) answerProbeRequest(ctx context.Context, m *member.Message) error {
	from, to, _ := strings.Cut(string(m.Body), " ")
	server, serverErr := netip.ParseAddrPort(from)
	client, clientErr := netip.ParseAddr(to)
	if serverErr != nil || clientErr != nil {
		return cluster.EINVAL.Errorf("malformed %q message", m.Kind)
	}
	switch answered, err := f.probeFromHere(ctx, server, client); {
	case err != nil:
		return cluster.EAGAIN.Errorf("failed to probe client %s from %s: %v", client, server, err)
	case !answered:
		return cluster.ENXIO
	}
	return nil
}

// maxNamedClients is the number of clients that one problem names.
const maxNamedClients = 3

// DataServerProblems reports the pNFS data servers that clients of this node cannot reach.
func (f *FrontEnd) DataServerProblems() (list problem.List) {
	clients := map[netip.Addr][]string{}
	for _, id := range f.Served() {
		for server, some := range id.Program.UnreachableDataServers() {
			clients[server] = append(clients[server], some...)
		}
	}
	for _, server := range slices.SortedFunc(maps.Keys(clients), netip.Addr.Compare) {
		all := slices.Compact(slices.Sorted(slices.Values(clients[server])))
		names := strings.Join(all[:min(len(all), maxNamedClients)], ", ")
		if len(all) > maxNamedClients {
			names += fmt.Sprintf(" and %d more", len(all)-maxNamedClients)
		}
		list.Add(problem.DataServerUnreachable, server.String(), "some clients cannot reach the pNFS data server %s; they work without it, but requests already sent to it can wait for six minutes: %s", server, names)
	}
	return list
}
