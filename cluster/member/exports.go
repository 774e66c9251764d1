package member

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/wait"
)

// Exports keeps this node's copy of the export table, and changes the table in group 0. The table
// includes the junctions, through which volumes inherit exports. The attachments of Kubernetes
// claims are copied and changed beside it, in the same way.
//
// A node refreshes its copy before it renews its serving lease. One lease after a commit,
// every node therefore has the new table or has stopped serving.
type Exports struct {
	*env
	local   *nodeFile
	groups  *groupSet
	locator *locator

	mu       sync.Mutex // serializes Refresh
	current  atomic.Pointer[exports.Table]
	attached *exports.Attachments
}

// The tables of clusters that have stored none.
var noExports, openExports = &exports.Table{}, exports.Open()

func newExports(e *env, local *nodeFile, groups *groupSet, locator *locator) *Exports {
	return &Exports{env: e, local: local, groups: groups, locator: locator, attached: new(exports.Attachments)}
}

// Exports returns the node's export table.
func (n *Node) Exports() *Exports { return n.exports }

// Table returns the table that this node enforces. It is empty before the first Refresh.
func (x *Exports) Table() *exports.Table {
	if t := x.current.Load(); t != nil {
		return t
	}
	return noExports
}

// Refresh loads the table and the attachments from the local replica.
func (x *Exports) Refresh() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	r, err := x.groups.Registry()
	if err != nil {
		return err
	}
	old := x.Table()
	t := old
	switch version := r.ExportsVersion(); {
	case version > old.Version:
		if t, err = loadExports(r); err != nil {
			return fmt.Errorf("failed to load the exports: %w", err)
		}
	case old.Version > 0, old.Junctions.Version > 0:
	case r.Trust().CreatedSecure:
		t = noExports
	default:
		t = openExports
	}
	if r.JunctionsVersion() > t.Junctions.Version {
		t = new(*t)
		t.Junctions = loadJunctions(r)
	}
	// A client's rule can move between the two. With the attachments first, the usual move, into
	// them, leaves no moment without it.
	if err := refreshAttachments(r, x.attached); err != nil {
		return fmt.Errorf("failed to load the attachments: %w", err)
	}
	x.current.Store(t)
	return nil
}

func loadExports(r registry.View) (*exports.Table, error) {
	stored, err := r.ExportTable()
	if err != nil {
		return nil, err
	}
	scoped, err := r.ScopedExports()
	if err != nil {
		return nil, err
	}
	t := &exports.Table{Version: stored.Version, Inherits: stored.Inherits}
	if t.Exports, err = parseExports(stored.Exports); err != nil {
		return nil, err
	}
	t.Scoped, err = parseExports(slices.DeleteFunc(scoped, func(e registry.Export) bool { return e.Ino == cluster.RootIno }))
	return t, err
}

func parseExports(records []registry.Export) (list []exports.Export, _ error) {
	for _, record := range records {
		e := exports.Export{Path: record.Path, Dir: exports.Dir{Volume: record.Volume, Ino: record.Ino, Gen: record.Gen}}
		for _, text := range record.Rules {
			rule, err := exports.ParseRule(text)
			if err != nil {
				return nil, err
			}
			e.Rules = append(e.Rules, rule)
		}
		list = append(list, e)
	}
	return list, nil
}

// Latest returns the cluster's current table. It needs a quorum.
func (x *Exports) Latest(ctx context.Context) (*exports.Table, error) {
	_, err := x.groups.RegistryAt(ctx)
	if err == nil {
		err = x.Refresh()
	}
	return x.Table(), err
}

// Validate reports whether the cluster can store t.
func (x *Exports) Validate(t *exports.Table) error {
	c := x.command(t)
	if size := len(c.AppendTo(nil)); size > registry.MaxExportBytes {
		return cluster.EINVAL.Errorf("the exports take %d bytes, and the limit is %d: use networks or netgroups", size, registry.MaxExportBytes)
	}
	_, err := parseExports(c.Exports) // a table that does not load would stop every node
	return err
}

func (x *Exports) command(t *exports.Table) *registry.SetExports {
	c := &registry.SetExports{Version: t.Version, KeepScopes: true}
	for _, e := range t.Exports {
		c.Exports = append(c.Exports, registry.Export{Path: e.Path, Volume: e.Dir.Volume, Ino: e.Dir.Ino, Gen: e.Dir.Gen, Rules: exports.Texts(e.Rules)})
	}
	if r, err := x.groups.Registry(); err == nil { // without the registry, the proposal fails too
		c.AuditedSince = AuditCoverage(r, x.Table()).TimesAfter(t.Exports, x.Now())
	}
	if c.Inherits = t.Inherits; len(c.Inherits) > 0 && c.AuditedSince == nil {
		c.AuditedSince = make([]cluster.Time, len(c.Exports))
	}
	return c
}

// Next is exports.Table.Next. Until an upgrade to registry.FeatureInheritance is finished, a volume
// inherits exactly if it has no export, so inherit has no effect.
func (x *Exports) Next(t *exports.Table, list []exports.Export, inherit map[cluster.VolumeID]bool) *exports.Table {
	next := t.Next(list, inherit)
	if registry.FeatureInheritance.Check(x.local.Level()) != nil {
		next.Inherits = nil
	}
	return next
}

// AuditCoverage returns what the access log records under t, which is the current table.
func AuditCoverage(r registry.View, t *exports.Table) *exports.Coverage {
	return exports.NewCoverage(t, r.AuditedSince(), func(name string) (cluster.VolumeID, bool) {
		v, ok := r.VolumeByName(name)
		return v.ID, ok
	})
}

// Commit stores t, and returns when no node serves by an earlier table. It lists the nodes
// that did not confirm. It fails with ECONFLICT unless t.Version follows the current one.
func (x *Exports) Commit(ctx context.Context, t *exports.Table) (unconfirmed []cluster.NodeID, _ error) {
	if err := x.Validate(t); err != nil {
		return nil, err
	}
	if _, err := x.groups.propose0(ctx, x.command(t)); err != nil {
		return nil, fmt.Errorf("the change may not have been stored; see `hawser export list`: %w", err)
	}
	return x.propagate(ctx, t.Version)
}

// propagate returns when no node serves by a table from before the call, or with a lower
// version. It lists the nodes that did not confirm.
func (x *Exports) propagate(ctx context.Context, version uint64) (unconfirmed []cluster.NodeID, _ error) {
	r, err := x.groups.Registry()
	if err != nil {
		return nil, err
	}
	// By this deadline every lease from before the commit has expired.
	lease, cancel := context.WithTimeout(ctx, x.cfg.TakeoverAfter)
	defer cancel()
	nodes := currentNodes(r)
	unconfirmed = make([]cluster.NodeID, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() {
			if !x.confirm(lease, exportsRequest{Node: node.ID, Version: version}) {
				unconfirmed[i] = node.ID
			}
		})
	}
	wg.Wait()
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("the change is stored, but may not apply on every node yet: %w", err)
	}
	return slices.DeleteFunc(unconfirmed, func(id cluster.NodeID) bool { return id == "" }), nil
}

// An exportsRequest asks a node to enforce at least the given version.
type exportsRequest struct {
	Node    cluster.NodeID `json:"node"` // the intended receiver
	Version uint64         `json:"version"`
}

// confirm repeats q until the node confirms it or ctx ends.
func (x *Exports) confirm(ctx context.Context, q exportsRequest) bool {
	for {
		addr, _ := x.locator.resolve(q.Node)
		if a, err := x.ask(ctx, addr, request{Exports: &q}); err == nil && a.Done {
			return true
		}
		if !wait.Sleep(ctx, 100*time.Millisecond) {
			return false
		}
	}
}

func (x *Exports) serve(ctx context.Context, q exportsRequest) bool {
	ctx, cancel := context.WithTimeout(ctx, x.cfg.TakeoverAfter)
	defer cancel()
	t, err := x.Latest(ctx)
	return err == nil && q.Node == x.cfg.Self && t.Version >= q.Version
}
