package apply

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// Only node.pool creates a pool, so this section just configures the existing ones.
var poolSection = section{name: "pools", plan: planPools, dump: dumpPools, rare: true}

func planPools(ctx context.Context, p *planner, list *yaml.Node) {
	p.eachEntry(ctx, list, []string{"name", "dns"}, func(ctx context.Context, e *entry) error {
		name := value(e, "name", "", parsePoolName)
		if err := p.declare(e, "pool", name); err != nil {
			return err
		}
		pool, err := p.findPool(ctx, name)
		from := cmp.Or(pool.DNSName, api.NoDNSName)
		to := value(e, "dns", from, parseDNSName)
		if err != nil || to == from {
			return err
		}
		req := api.PoolRequest{Name: name}
		if to != api.NoDNSName {
			req.DNSName = to
		}
		p.add(Change{Action: Update, Kind: "pool", Name: name, From: "dns=" + from, To: "dns=" + to, run: func(ctx context.Context) error {
			return p.client.SetPool(ctx, req)
		}})
		return nil
	})
}

// findPool returns a pool that has nodes.
func (p *planner) findPool(ctx context.Context, name string) (api.Pool, error) {
	if p.pools == nil {
		s, err := p.client.Status(ctx)
		if err != nil {
			return api.Pool{}, err
		}
		p.pools = s.Pools
	}
	if i := slices.IndexFunc(p.pools, func(x api.Pool) bool { return x.Name == name && len(x.Nodes) > 0 }); i >= 0 {
		return p.pools[i], nil
	}
	return api.Pool{}, fmt.Errorf("there is no pool %q: set node.pool on its nodes first", name)
}

// poolOf returns the value of an entry's key pool, which must name an existing pool, or "".
func (p *planner) poolOf(ctx context.Context, e *entry) (name string, err error) {
	if name = value(e, "pool", "", parsePoolName); name != "" {
		_, err = p.findPool(ctx, name)
	}
	return name, err
}

func parsePoolName(text string) (string, error) {
	name, err := registry.ParsePool(text)
	return registry.PoolTitle(name), err
}

func parseDNSName(text string) (string, error) {
	if text = strings.TrimSuffix(text, "."); text == api.NoDNSName {
		return text, nil
	}
	return text, member.CheckDNSName(text)
}

func dumpPools(_ context.Context, d *dumper) (list []record, _ error) {
	for _, p := range d.pools {
		if len(p.Nodes) > 0 {
			list = append(list, record{text("name", p.Name), text("dns", cmp.Or(p.DNSName, api.NoDNSName))})
		}
	}
	return list, nil
}
