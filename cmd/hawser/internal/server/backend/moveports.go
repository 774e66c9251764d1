package backend

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/nfsd/state"
)

// Linux follows a volume from an unprivileged port, and its mount fails permanently if the server
// refuses that. Under the export option secure, only a session gets it admitted.
// NFSv4.0 has no sessions.

// A portCheck says what the option secure means for a move.
type portCheck struct {
	warning    string // "" if the option does not apply in the volume
	needsForce bool
}

// maxNamedClients bounds the clients that a warning names.
const maxNamedClients = 5

// checkPorts finds out which clients could not follow a volume because of their ports.
func (svc *moveService) checkPorts(ctx context.Context, v registry.Volume) (portCheck, error) {
	table, err := svc.member.Exports().Latest(ctx)
	if err != nil {
		return portCheck{}, err
	}
	r, err := svc.member.Registry()
	if err != nil {
		return portCheck{}, err
	}
	paths := needingPrivilegedPorts(withAttachments(table, r.Attachments()), v.ID)
	if len(paths) == 0 {
		return portCheck{}, nil
	}
	option := "the option secure of the export " + bytename.Path(paths[0]).Word()
	if len(paths) > 1 {
		option += fmt.Sprintf(" and %d more", len(paths)-1)
	}
	const remedy = "unmount the volume on those clients and pass --force"
	warning := "Linux NFSv4.0 clients cannot follow the volume under " + option + ", and their mounts would fail"
	hosts, err := svc.refusedHosts(ctx, v40Hosts(r, v.Pool), paths)
	if err != nil || len(hosts) == 0 {
		return portCheck{warning + ": none is known now, so mount none until the move has ended", false}, err
	}
	return portCheck{fmt.Sprintf("%s. Its pool has such clients at %s: %s", warning, strings.Join(hosts, ", "), remedy), true}, nil
}

// v40Hosts returns the addresses of a pool's NFSv4.0 clients. Their records do not say which
// volumes they have mounted.
func v40Hosts(r registry.View, pool string) (hosts []netip.Addr) {
	for _, id := range r.Identities() {
		if r.IdentityPool(id) != pool {
			continue
		}
		for _, record := range r.Clients(id.ID) {
			if addr, err := netip.ParseAddr(state.V40Peer(record)); err == nil {
				hosts = append(hosts, addr)
			}
		}
	}
	slices.SortFunc(hosts, netip.Addr.Compare)
	return slices.Compact(hosts)
}

// refusedHosts names the first few hosts that may need a privileged port in one of the exports at paths.
func (svc *moveService) refusedHosts(ctx context.Context, hosts []netip.Addr, paths []string) (names []string, _ error) {
	refuses := func(g exports.Grant) bool {
		return slices.Contains(paths, g.Export.Path) && (g.Rule == nil || needsPrivilegedPort(*g.Rule))
	}
	for _, host := range hosts {
		if err := ctx.Err(); err != nil { // each host can wait for a name lookup
			return nil, err
		}
		if !slices.ContainsFunc(svc.exports.Client(host).Access().Grants, refuses) {
			continue
		}
		if len(names) == maxNamedClients {
			return append(names, "and others"), nil
		}
		names = append(names, host.String())
	}
	return names, nil
}

// needingPrivilegedPorts returns the paths of the exports that can apply in a volume, and that
// admit some clients only from a privileged port.
func needingPrivilegedPorts(table *exports.Table, id cluster.VolumeID) (paths []string) {
	above := table.Outer(id)
	for _, e := range table.Exports {
		if (e.Dir.Volume == id || slices.Contains(above, e.Dir)) && slices.ContainsFunc(e.Rules, needsPrivilegedPort) {
			paths = append(paths, e.Path)
		}
	}
	return paths
}

func needsPrivilegedPort(r exports.Rule) bool {
	_, sys := r.Options.For(exports.Sys)
	_, none := r.Options.For(exports.None)
	return r.Options.Secure && (sys || none)
}
