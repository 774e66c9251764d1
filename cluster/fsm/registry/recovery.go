package registry

import (
	"cmp"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

const recoveryPrefix = 'Y'

// maxKept bounds Recovery.Kept, and the replicas in one command.
const maxKept = 255

// A KeptReplica is a replica of a volume that has left its group, and no longer changes.
type KeptReplica struct {
	Node       cluster.NodeID `json:"-"`
	Generation uint64         `json:"generation"` // of its group
	// Term and Index are those of its last log entry.
	Term   uint64           `json:"term"`
	Index  uint64           `json:"index"`
	Newest cluster.Time     `json:"newest,omitempty"` // of its last command; 0 if unknown
	Voters []cluster.NodeID `json:"voters"`           // as of its last entry
	// Incomplete means that it may lack entries that it has acknowledged.
	Incomplete bool `json:"incomplete,omitempty"`
	// Dismissed means that the administrator has given up its changes.
	Dismissed bool `json:"-"`
}

// Compare orders replicas from the oldest to the newest. Within a generation that is Raft's order
// of logs, which also holds across the moves of a volume.
func (k KeptReplica) Compare(other KeptReplica) int {
	return cmp.Or(cmp.Compare(k.Generation, other.Generation), cmp.Compare(k.Term, other.Term), cmp.Compare(k.Index, other.Index))
}

// Same reports whether both describe the same replica.
func (k KeptReplica) Same(other KeptReplica) bool {
	return k.Node == other.Node && k.Compare(other) == 0
}

// A Recovery records which replica a volume continues from, and which others exist. A volume
// that was never recovered has the zero value, apart from Volume.
type Recovery struct {
	Volume cluster.VolumeID
	// Generation names the volume's current group. It is the index of the command that has
	// replaced the previous one. Replicas of other generations must not be used.
	Generation uint64
	// Channel is the group.Config.Channel of that group.
	Channel cluster.GroupID
	// Ended is the generation of the group that the last StopVolume has ended, and Begun the one that followed.
	Ended, Begun uint64
	// Gap is by how much the counters of Source were advanced. Each switch to another replica adds
	// to it, and so passes the values of the group that it replaces.
	Gap    uint32
	Source KeptReplica
	Kept   []KeptReplica
	// Awaited lists the nodes that had a replica at StopVolume, and have yet to offer it.
	Awaited []cluster.NodeID
	// Held means that another replica may have changes that the volume lacks. None of the volume's
	// blobs and objects may be deleted, because that replica may need them.
	Held bool
	// Manual means that only AcceptRecovery ends the hold, because several histories may exist.
	Manual bool
	// Released means that the hold has ended once, so that a replica that comes later may lack data.
	Released bool
}

// Stopped reports whether no replica has been chosen since StopVolume.
func (r *Recovery) Stopped() bool { return r.Begun > 0 && r.Begun == r.Generation }

// Differs reports whether a replica may have changes that Source lacks. That leaves out the groups
// that the administrator has replaced by a switch.
func (r *Recovery) Differs(k KeptReplica) bool {
	if r.Begun > 0 && k.Generation >= r.Begun {
		return false
	}
	return k.Generation != r.Source.Generation || k.Compare(r.Source) > 0
}

// Rivals returns the kept replicas that differ and have not been dismissed, the newest first.
// One of an earlier generation ranks below Source, but may have changes that an earlier recovery left out.
func (r *Recovery) Rivals() []KeptReplica {
	rivals := slices.DeleteFunc(slices.Clone(r.Kept), func(k KeptReplica) bool { return k.Dismissed || !r.Differs(k) })
	slices.SortStableFunc(rivals, func(a, b KeptReplica) int { return b.Compare(a) })
	return rivals
}

// Newer returns the rivals that would be a better source, the newest first.
func (r *Recovery) Newer() []KeptReplica {
	return slices.DeleteFunc(r.Rivals(), func(k KeptReplica) bool { return k.Compare(r.Source) <= 0 })
}

// KeptAfter returns what Kept becomes when a node offers its replicas. If they are too many, it leaves
// out the oldest ones of nodes without a vote. Among equals the last offer loses, so that repeating it changes nothing.
func (r *Recovery) KeptAfter(node cluster.NodeID, offer []KeptReplica) []KeptReplica {
	kept := slices.DeleteFunc(slices.Clone(r.Kept), func(k KeptReplica) bool { return k.Node == node })
	for _, k := range offer {
		k.Node = node
		k.Dismissed = slices.ContainsFunc(r.Kept, func(old KeptReplica) bool { return old.Dismissed && old.Same(k) })
		kept = append(kept, k)
	}
	for len(kept) > maxKept {
		least := 0
		for i, k := range kept {
			if cmp.Or(cmp.Compare(k.votes(), kept[least].votes()), k.Compare(kept[least])) <= 0 {
				least = i
			}
		}
		kept = slices.Delete(kept, least, least+1)
	}
	return kept
}

// votes returns 1 for the replica of a voter, and otherwise 0.
func (k KeptReplica) votes() int {
	if slices.Contains(k.Voters, k.Node) {
		return 1
	}
	return 0
}

// Unheard returns the voters of a replica's group that could have committed an entry that it lacks.
// There are none, and proven is true, if a majority have offered complete replicas that are no
// newer: the majority that committed a further entry would share a voter with these.
func (r *Recovery) Unheard(source KeptReplica) (unheard []cluster.NodeID, proven bool) {
	known := append(slices.Clone(r.Kept), source)
	for _, voter := range source.Voters {
		if !slices.ContainsFunc(known, func(k KeptReplica) bool {
			return k.Node == voter && k.Generation == source.Generation && !k.Incomplete && k.Compare(source) <= 0
		}) {
			unheard = append(unheard, voter)
		}
	}
	if 2*len(unheard) < len(source.Voters) {
		return nil, true
	}
	return unheard, false
}

// reviewHold begins the hold if a replica differs, and ends it if Source has every committed entry.
func (r *Recovery) reviewHold() {
	if r.Stopped() || len(r.Rivals()) > 0 {
		r.Held = true
		return
	}
	if _, proven := r.Unheard(r.Source); proven && !r.Manual {
		r.Held, r.Released = false, true
	}
}

// Recovery returns the state of a volume's recovery.
func (v View) Recovery(id cluster.VolumeID) Recovery {
	if r, ok := load(v.Reader, recoveryKey(id), decodeRecovery); ok {
		return r
	}
	return Recovery{Volume: id}
}

// Recoveries returns the records of the volumes that have been recovered. The caller must not
// modify the slices within them.
func (v View) Recoveries() []Recovery { return v.cachedList(recoveryPrefix, decodeRecovery) }

func recoveryKey(id cluster.VolumeID) []byte {
	return codec.AppendUint32([]byte{recoveryPrefix}, uint32(id))
}

func appendRecovery(dst []byte, r *Recovery) []byte {
	dst = append(dst, recordFormat)
	for _, n := range []uint64{uint64(r.Volume), r.Generation, uint64(r.Channel), r.Ended, r.Begun, uint64(r.Gap)} {
		dst = codec.AppendUvarint(dst, n)
	}
	dst = appendReplica(dst, r.Source)
	dst = appendReplicas(dst, r.Kept)
	dst = appendNodes(dst, r.Awaited)
	dst = codec.AppendBool(dst, r.Held)
	dst = codec.AppendBool(dst, r.Manual)
	return codec.AppendBool(dst, r.Released)
}

func decodeRecovery(value []byte) (Recovery, bool) {
	d := codec.NewDec(value)
	format := d.Uint8()
	r := Recovery{Volume: cluster.VolumeID(d.Uvarint32())}
	r.Generation = d.Uvarint()
	r.Channel = cluster.GroupID(d.Uvarint32())
	r.Ended = d.Uvarint()
	r.Begun = d.Uvarint()
	r.Gap = d.Uvarint32()
	r.Source = readReplica(&d)
	r.Kept = readReplicas(&d)
	r.Awaited = readNodes(&d)
	r.Held = d.Bool()
	r.Manual = d.Bool()
	r.Released = d.Bool()
	return r, format == recordFormat && d.Done() == nil
}

func appendReplica(dst []byte, k KeptReplica) []byte {
	dst = codec.AppendString(dst, string(k.Node))
	for _, n := range []uint64{k.Generation, k.Term, k.Index} {
		dst = codec.AppendUvarint(dst, n)
	}
	dst = codec.AppendVarint(dst, int64(k.Newest))
	dst = appendNodes(dst, k.Voters)
	return codec.AppendBool(codec.AppendBool(dst, k.Incomplete), k.Dismissed)
}

func readReplica(d *codec.Dec) KeptReplica {
	k := KeptReplica{Node: cluster.NodeID(d.String(MaxNodeName))}
	k.Generation = d.Uvarint()
	k.Term = d.Uvarint()
	k.Index = d.Uvarint()
	k.Newest = cluster.Time(d.Varint())
	k.Voters = readNodes(d)
	k.Incomplete = d.Bool()
	k.Dismissed = d.Bool()
	return k
}

func appendReplicas(dst []byte, list []KeptReplica) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(list)))
	for _, k := range list {
		dst = appendReplica(dst, k)
	}
	return dst
}

func readReplicas(d *codec.Dec) (list []KeptReplica) {
	n := d.Count(1)
	if n > maxKept {
		d.Fail()
		return nil
	}
	for range n {
		list = append(list, readReplica(d))
	}
	return list
}
