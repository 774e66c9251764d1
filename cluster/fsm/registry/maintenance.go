package registry

import (
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

const maintenancePrefix = 'm'

// A Maintenance announces that a node, or the whole cluster, will be down for a while. It is in
// force for as long as its record exists, so its readers need no clock. A job ends it in time.
type Maintenance struct {
	BeginMaintenance
	ID    uint64       // the log index of its command
	Since cluster.Time // the time of its command
	Began cluster.Time // the Since of the first record, if this one is a renewal
}

// Until returns when the maintenance of a node expires.
func (m *Maintenance) Until() cluster.Time { return m.Since + cluster.Time(m.For) }

// BeginMaintenance records a Maintenance, and replaces an earlier one of the same node. It fails
// with ENOENT or EPERM if the node is unknown or removed.
type BeginMaintenance struct {
	// Node is empty for a power-down of the whole cluster.
	Node cluster.NodeID
	// For is how long it lasts. For a power-down, only the time with a quorum counts.
	For time.Duration
	// Restart says that the node is being restarted, so the clients of its own addresses keep their state.
	Restart bool
	// Checked is the highest ID that the proposer's safety check has seen. The maintenance of a
	// node fails with ECONFLICT if another has begun since.
	Checked uint64
	// Absent lists the nodes that were down before a power-down. Nothing waits for them.
	Absent []cluster.NodeID
}

// Kind implements fsm.Body.
func (*BeginMaintenance) Kind() fsm.Kind { return KindBeginMaintenance }

// AppendTo implements fsm.Body.
func (c *BeginMaintenance) AppendTo(dst []byte) []byte {
	dst = codec.AppendString(dst, string(c.Node))
	dst = codec.AppendVarint(dst, int64(c.For))
	dst = codec.AppendBool(dst, c.Restart)
	dst = codec.AppendUvarint(dst, c.Checked)
	dst = codec.AppendUvarint(dst, uint64(len(c.Absent)))
	for _, id := range c.Absent {
		dst = codec.AppendString(dst, string(id))
	}
	return dst
}

func (c *BeginMaintenance) decode(d *codec.Dec) {
	c.Node = cluster.NodeID(d.String(MaxNodeName))
	c.For = time.Duration(d.Varint())
	c.Restart = d.Bool()
	c.Checked = d.Uvarint()
	for range d.Count(1) {
		c.Absent = append(c.Absent, cluster.NodeID(d.String(MaxNodeName)))
	}
}

func (c *BeginMaintenance) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	if c.For <= 0 {
		return cluster.EINVAL, nil
	}
	if c.Node != "" {
		if _, e := member(tx, c.Node); e != cluster.OK {
			return e, nil
		}
		unseen := func(m Maintenance) bool { return m.Node != c.Node && m.ID > c.Checked }
		if slices.ContainsFunc(View{tx}.Maintenances(), unseen) {
			return cluster.ECONFLICT, nil
		}
	}
	began := tx.Time()
	if renewed, ok := (View{tx}).Maintenance(c.Node); ok {
		began = renewed.Began
	}
	record := codec.AppendUvarint([]byte{recordFormat}, tx.Index())
	record = codec.AppendVarint(record, int64(tx.Time()))
	record = codec.AppendVarint(record, int64(began))
	tx.Set(maintenanceKey(c.Node), c.AppendTo(record))
	return cluster.OK, nil
}

// EndMaintenance deletes the Maintenance of a node, or the power-down if Node is empty. It does
// nothing if there is none, or if ID is neither 0 nor that of the record.
type EndMaintenance struct {
	Node cluster.NodeID
	ID   uint64
}

// Kind implements fsm.Body.
func (*EndMaintenance) Kind() fsm.Kind { return KindEndMaintenance }

// AppendTo implements fsm.Body.
func (c *EndMaintenance) AppendTo(dst []byte) []byte {
	return codec.AppendUvarint(codec.AppendString(dst, string(c.Node)), c.ID)
}

func (c *EndMaintenance) decode(d *codec.Dec) {
	c.Node = cluster.NodeID(d.String(MaxNodeName))
	c.ID = d.Uvarint()
}

func (c *EndMaintenance) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	if m, ok := (View{tx}).Maintenance(c.Node); ok && (c.ID == 0 || c.ID == m.ID) {
		tx.Delete(maintenanceKey(c.Node))
	}
	return cluster.OK, nil
}

func maintenanceKey(node cluster.NodeID) []byte { return append([]byte{maintenancePrefix}, node...) }

func decodeMaintenance(value []byte) (m Maintenance, ok bool) {
	d := codec.NewDec(value)
	format := d.Uint8()
	m.ID = d.Uvarint()
	m.Since = cluster.Time(d.Varint())
	m.Began = cluster.Time(d.Varint())
	m.decode(&d)
	return m, format == recordFormat && d.Done() == nil
}

// Maintenance returns the maintenance of a node, or the power-down if node is empty.
func (v View) Maintenance(node cluster.NodeID) (Maintenance, bool) {
	return load(v.Reader, maintenanceKey(node), decodeMaintenance)
}

// Maintenances returns the power-down, if there is one, and then the maintenances of the nodes by name.
func (v View) Maintenances() Maintenances {
	return v.cachedList(maintenancePrefix, decodeMaintenance)
}

// Maintenances is a list of those that are in force.
type Maintenances []Maintenance

// Of returns the maintenance of a node, or the power-down if node is empty.
func (list Maintenances) Of(node cluster.NodeID) (Maintenance, bool) {
	if i := slices.IndexFunc(list, func(m Maintenance) bool { return m.Node == node }); i >= 0 {
		return list[i], true
	}
	return Maintenance{}, false
}

// PoweredDown reports whether a power-down has stopped a node, and the cluster still waits for its nodes.
func (list Maintenances) PoweredDown(node cluster.NodeID) bool {
	m, ok := list.Of("")
	return ok && !slices.Contains(m.Absent, node)
}

// KeepsClients reports whether the clients of a node's own addresses keep their state while it is
// down. A long maintenance does not keep them, because their locks and delegations would hold up
// other clients for as long.
func (list Maintenances) KeepsClients(node cluster.NodeID) bool {
	m, _ := list.Of(node)
	return m.Restart || list.PoweredDown(node)
}

// Drain sets Draining in those of nodes that are in maintenance, and returns nodes.
func (list Maintenances) Drain(nodes []Node) []Node {
	for i := range nodes {
		if _, ok := list.Of(nodes[i].ID); ok {
			nodes[i].Draining = true
		}
	}
	return nodes
}
