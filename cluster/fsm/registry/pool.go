package registry

import (
	"cmp"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

const (
	poolPrefix = 'P'

	// DefaultPool is how users name the pool of the nodes that set none. Records call it "".
	DefaultPool = "default"
	// MaxPoolName is the number of bytes in a pool's name.
	MaxPoolName = 63
)

// A Pool is a set of nodes that replicates some of the volumes and serves some of the floating
// addresses. It has no record of its own, except for its DNS name.
type Pool struct {
	Name      string     // "" for the default pool
	DNSName   string     // resolves to its addresses; may be empty
	Nodes     []Node     // without the removed ones
	Volumes   []Volume   // those that it serves, without the purged ones
	Addresses []Identity // without the retired ones
}

// Count returns how many of the pool's nodes have the roles.
func (p *Pool) Count(roles Roles) (n int) {
	for _, node := range p.Nodes {
		if node.Roles.Has(roles) {
			n++
		}
	}
	return n
}

// PoolTitle returns a pool's name for display.
func PoolTitle(pool string) string { return cmp.Or(pool, DefaultPool) }

// ParsePool returns the pool that a user has named. It fails with EINVAL for an invalid name.
func ParsePool(text string) (string, error) {
	if text == DefaultPool {
		return "", nil
	}
	if !validPool(text) {
		return "", cluster.EINVAL.Errorf("invalid pool name %q: use at most %d letters, digits, '.', '_' and '-', starting with a letter or digit", text, MaxPoolName)
	}
	return text, nil
}

func validPool(pool string) bool {
	return pool == "" || pool != DefaultPool && checkName(pool, MaxPoolName) == cluster.OK
}

// appendPool appends an optional last field, which is omitted for the default pool.
func appendPool(dst []byte, pool string) []byte {
	if pool == "" {
		return dst
	}
	return codec.AppendString(dst, pool)
}

func readPool(d *codec.Dec) (pool string) {
	if d.Len() > 0 {
		if pool = d.String(MaxPoolName); pool == "" {
			d.Fail()
		}
	}
	return pool
}

// SetPoolDNSName sets the name under which clients are referred to a pool, or removes it if
// DNSName is empty. It fails with EINVAL for an invalid pool name.
type SetPoolDNSName struct {
	Pool    string
	DNSName string
}

// Kind implements fsm.Body.
func (*SetPoolDNSName) Kind() fsm.Kind { return KindSetPoolDNSName }

// AppendTo implements fsm.Body.
func (c *SetPoolDNSName) AppendTo(dst []byte) []byte {
	return codec.AppendString(codec.AppendString(dst, c.Pool), c.DNSName)
}

func (c *SetPoolDNSName) decode(d *codec.Dec) {
	c.Pool, c.DNSName = d.String(MaxPoolName), d.String(MaxAddr)
}

func (c *SetPoolDNSName) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	switch {
	case !validPool(c.Pool):
		return cluster.EINVAL, nil
	case c.DNSName == "":
		tx.Delete(poolKey(c.Pool))
	default:
		tx.Set(poolKey(c.Pool), codec.AppendString([]byte{recordFormat}, c.DNSName))
	}
	return cluster.OK, nil
}

func poolKey(pool string) []byte { return append([]byte{poolPrefix}, pool...) }

// SetNodePool puts a node in another pool. It fails with ENOENT if the node does not exist, with
// EPERM if it was removed, and with ECONFLICT while it is assigned a floating address.
type SetNodePool struct {
	ID   cluster.NodeID
	Pool string
}

// Kind implements fsm.Body.
func (*SetNodePool) Kind() fsm.Kind { return KindSetNodePool }

// AppendTo implements fsm.Body.
func (c *SetNodePool) AppendTo(dst []byte) []byte {
	return codec.AppendString(codec.AppendString(dst, string(c.ID)), c.Pool)
}

func (c *SetNodePool) decode(d *codec.Dec) {
	c.ID, c.Pool = cluster.NodeID(d.String(MaxNodeName)), d.String(MaxPoolName)
}

func (c *SetNodePool) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	n, e := member(tx, c.ID)
	switch {
	case e != cluster.OK || n.Pool == c.Pool:
		return e, nil
	case !validPool(c.Pool):
		return cluster.EINVAL, nil
	case View{tx}.HoldsAddress(c.ID):
		return cluster.ECONFLICT, nil
	}
	n.Pool = c.Pool
	putNode(tx, &n)
	tx.Publish(NodeChanged{n})
	return cluster.OK, nil
}

// HoldsAddress reports whether a floating address is assigned to a node.
func (v View) HoldsAddress(node cluster.NodeID) bool {
	return slices.ContainsFunc(v.Identities(), func(i Identity) bool { return i.Floating() && i.Node == node })
}

// Pooled reports whether some member is in a pool other than the default one.
func (v View) Pooled() bool {
	return slices.ContainsFunc(v.Nodes(), func(n Node) bool { return n.Pool != "" && n.State != NodeRemoved })
}

// NodePool returns the pool of a node, even of a removed one.
func (v View) NodePool(id cluster.NodeID) string {
	n, _ := v.Node(id)
	return n.Pool
}

// IdentityPool returns the pool whose volumes an identity serves.
func (v View) IdentityPool(i Identity) string {
	if i.Floating() {
		return i.Pool
	}
	return v.NodePool(i.Home)
}

// PoolDNSName returns the name under which clients are referred to a pool, or "".
func (v View) PoolDNSName(pool string) string {
	value, ok := v.Get(nil, poolKey(pool))
	if !ok {
		return ""
	}
	d := codec.NewDec(value)
	d.Uint8() // recordFormat
	return d.String(MaxAddr)
}

// Pools returns the pools that have a node, a volume or an address, by name. The default pool
// comes first.
func (v View) Pools() (pools []Pool) {
	named := func(name string) *Pool {
		i, found := slices.BinarySearchFunc(pools, name, func(p Pool, name string) int { return cmp.Compare(p.Name, name) })
		if !found {
			pools = slices.Insert(pools, i, Pool{Name: name, DNSName: v.PoolDNSName(name)})
		}
		return &pools[i]
	}
	for _, n := range v.Nodes() {
		if n.State != NodeRemoved {
			p := named(n.Pool)
			p.Nodes = append(p.Nodes, n)
		}
	}
	for _, volume := range v.Kept() {
		p := named(volume.Pool)
		p.Volumes = append(p.Volumes, volume)
	}
	for _, i := range v.Identities() {
		if i.Floating() && !i.Retired {
			p := named(i.Pool)
			p.Addresses = append(p.Addresses, i)
		}
	}
	return pools
}

// Pool returns one of Pools. If there is none of that name, the result has only the name.
func (v View) Pool(name string) (Pool, bool) {
	for _, p := range v.Pools() {
		if p.Name == name {
			return p, true
		}
	}
	return Pool{Name: name}, false
}
