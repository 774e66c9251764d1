package registry

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"path"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// An attachment exports a Kubernetes claim to one machine. Unlike the rules of SetExports, each
// has records of its own, so a change touches the same number of them however many there are.
//
//	En path 0 node            attachment
//	Ea address path 0 node    the same, for the servers, which look up a client's address
//	Ec path                   the number of a claim's attachments
//	Er root                   the number of those of all claims in a directory
//	Es root 0 address         the number of those that have one address
//	Et                        the number of all attachments
//	Ev                        their version, which each added or removed attachment raises
//	El slot                   a recent version, and the address that it changed
const (
	prefixByClaim      = "En"
	prefixByAddress    = "Ea"
	prefixClaimCount   = "Ec"
	prefixRootCount    = "Er"
	prefixAddressCount = "Es"
	prefixChange       = "El"
)

var keyAttachmentCount, keyAttachmentsVersion = []byte("Et"), []byte("Ev")

// These limits must not change: logs replay with them.
const (
	MaxAttachedNodes = 64 // in one command
	MaxAttachedName  = 63 // bytes in a node's name

	maxAttachedPath = 4096
	maxAttachedRule = 1024
	changeSlots     = 4096 // how many of the last changes are recorded
)

// A ClaimDir is the exported directory of a claim.
type ClaimDir struct {
	Path   string // ROOT/CLAIM/DIRECTORY
	Volume cluster.VolumeID
	Ino    cluster.Ino
	Gen    uint32
}

// An AttachedNode is a machine that may use a claim. Its name identifies it, or if it has none,
// its address.
type AttachedNode struct {
	Name    string
	Address netip.Addr // without a zone, and not IPv4-mapped
	Rule    string     // ADDRESS(OPTIONS); the state machine only compares it
}

// An Attachment admits one node to one claim.
type Attachment struct {
	ClaimDir
	AttachedNode
}

// ClaimRoot returns the directory that contains the claim whose exported directory is at name.
func ClaimRoot(name string) string { return path.Dir(path.Dir(name)) }

func appendAddress(dst []byte, addr netip.Addr) []byte {
	raw := addr.As16()
	return append(dst, raw[:]...)
}

func decodeAddress(d *codec.Dec) netip.Addr {
	addr, _ := netip.AddrFromSlice(d.Fixed(16))
	return addr.Unmap()
}

func (n *AttachedNode) key() string {
	if n.Name == "" {
		return ":" + n.Address.String() // no name has a colon
	}
	return n.Name
}

func claimPrefix(name string) []byte { return []byte(prefixByClaim + name + "\x00") }

func addressPrefix(addr netip.Addr) []byte { return appendAddress([]byte(prefixByAddress), addr) }

func addressClaimPrefix(addr netip.Addr, name string) []byte {
	return append(addressPrefix(addr), name+"\x00"...)
}

func rootCountKey(root string) []byte { return []byte(prefixRootCount + root) }

func changeKey(version uint64) []byte {
	return codec.AppendUint16([]byte(prefixChange), uint16(version%changeSlots))
}

func (c *ClaimDir) appendDir(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(c.Volume))
	dst = codec.AppendUvarint(dst, uint64(c.Ino))
	return codec.AppendUint32(dst, c.Gen)
}

func (c *ClaimDir) decodeDir(d *codec.Dec) {
	c.Volume, c.Ino, c.Gen = cluster.VolumeID(d.Uvarint32()), cluster.Ino(d.Uvarint()), d.Uint32()
}

func (n *AttachedNode) appendNode(dst []byte) []byte {
	dst = codec.AppendString(dst, n.Name)
	dst = appendAddress(dst, n.Address)
	return codec.AppendString(dst, n.Rule)
}

func (n *AttachedNode) decodeNode(d *codec.Dec) {
	n.Name, n.Address, n.Rule = d.String(MaxAttachedName), decodeAddress(d), d.String(maxAttachedRule)
}

// record returns the value of both of a's keys, which have the path.
func (a *Attachment) record() []byte { return a.appendNode(a.appendDir([]byte{recordFormat})) }

func decodeAttachment(name string, value []byte) (Attachment, bool) {
	a := Attachment{Path: name}
	d := codec.NewDec(value)
	format := d.Uint8()
	a.decodeDir(&d)
	a.decodeNode(&d)
	return a, format == recordFormat && d.Done() == nil
}

// ascendAttachments visits the attachments under a prefix, whose keys have the path at an offset.
func (v View) ascendAttachments(prefix []byte, offset int, fn func(Attachment) bool) {
	v.Ascend(prefix, codec.AppendUpper(nil, prefix), func(key, value []byte) bool {
		name, _, _ := bytes.Cut(key[offset:], []byte{0})
		a, ok := decodeAttachment(string(name), value)
		return !ok || fn(a)
	})
}

func (v View) listAttachments(prefix []byte, offset int) (list []Attachment) {
	v.ascendAttachments(prefix, offset, func(a Attachment) bool {
		list = append(list, a)
		return true
	})
	return list
}

// addressKeyPath is the offset of the path in the keys with prefixByAddress.
const addressKeyPath = len(prefixByAddress) + 16

// Attachment returns a node's attachment of the claim that is exported at name.
func (v View) Attachment(name string, node AttachedNode) (Attachment, bool) {
	value, ok := v.Get(nil, append(claimPrefix(name), node.key()...))
	if !ok {
		return Attachment{}, false
	}
	return decodeAttachment(name, value)
}

// Attachments returns all attachments, by path.
func (v View) Attachments() []Attachment {
	return v.listAttachments([]byte(prefixByClaim), len(prefixByClaim))
}

// AttachmentsOf returns the attachments of the claim that is exported at name.
func (v View) AttachmentsOf(name string) []Attachment {
	return v.listAttachments(claimPrefix(name), len(prefixByClaim))
}

// AttachmentsAt returns the attachments that have an address, by path.
func (v View) AttachmentsAt(addr netip.Addr) []Attachment {
	return v.listAttachments(addressPrefix(addr), addressKeyPath)
}

// AttachedDirs returns the directories of a volume that are attached under a path with a prefix.
func (v View) AttachedDirs(volume cluster.VolumeID, prefix string) (dirs []cluster.Ino) {
	v.ascendAttachments([]byte(prefixByClaim+prefix), len(prefixByClaim), func(a Attachment) bool {
		if a.Volume == volume && (len(dirs) == 0 || dirs[len(dirs)-1] != a.Ino) {
			dirs = append(dirs, a.Ino)
		}
		return true
	})
	return dirs
}

func (v View) counter(key []byte) uint64 {
	value, _ := v.Get(nil, key)
	n, _ := binary.Uvarint(value)
	return n
}

// AttachmentCount returns the number of all attachments.
func (v View) AttachmentCount() uint64 { return v.counter(keyAttachmentCount) }

// AttachmentCountIn returns the number of attachments of the claims in root.
func (v View) AttachmentCountIn(root string) uint64 { return v.counter(rootCountKey(root)) }

// AttachmentsVersion returns a number that rises whenever the attachments change.
func (v View) AttachmentsVersion() uint64 { return v.counter(keyAttachmentsVersion) }

// ChangedAddresses returns the addresses whose attachments differ between two versions. It
// returns false if the older version is too far back to tell.
func (v View) ChangedAddresses(older, newer uint64) (list []netip.Addr, known bool) {
	for version := older + 1; version <= newer; version++ {
		value, _ := v.Get(nil, changeKey(version))
		d := codec.NewDec(value)
		if d.Uvarint() != version {
			return nil, false
		}
		list = append(list, decodeAddress(&d))
	}
	slices.SortFunc(list, netip.Addr.Compare)
	return slices.Compact(list), true
}
