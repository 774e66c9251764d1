// Package nlmhost identifies the holders of NLM (NFSv3) locks.
//
// NLM clients have no record of their own. Each lock and share stores its Owner, and a
// client id that is derived from its Host. Both are stored formats: never change them.
package nlmhost

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// MaxName is the length limit of a host name, in bytes.
const MaxName = 255

// A Host is one boot of a client machine.
type Host struct {
	Addr       netip.Addr // the source of its calls
	Privileged bool       // it calls from a port below 1024
	Name       string     // as it claims; distinguishes machines behind one address
	State      uint32     // the NSM state number, which grows with each boot; 0 if unknown
}

// SpeaksFor reports whether h may declare that holder has rebooted. statd may add a
// domain to the name that lockd uses.
func (h Host) SpeaksFor(holder Host) bool {
	short, _, _ := strings.Cut(h.Name, ".")
	return h.Addr == holder.Addr && (h.Privileged || !holder.Privileged) &&
		(strings.EqualFold(h.Name, holder.Name) || strings.EqualFold(short, holder.Name))
}

// An Owner is a process on a Host.
type Owner struct {
	Host
	SVID uint32 // the client's number for the process
}

const ownerFormat = 1

// Encode returns the value of vfs.Lock.Wire or vfs.State.Owner.
func (o Owner) Encode() []byte {
	var e xdr.Encoder
	e.Uint64(0) // where NFSv4 has its client id
	e.Uint32(ownerFormat)
	e.String(o.Addr.String())
	e.Bool(o.Privileged)
	e.String(o.Name)
	e.Uint32(o.State)
	e.Uint32(o.SVID)
	return e.Bytes()
}

// Decode is the inverse of Owner.Encode. It returns false for an NFSv4 owner.
func Decode(b []byte) (Owner, bool) {
	d := xdr.NewDecoder(b)
	if d.Uint64() != 0 || d.Uint32() != ownerFormat {
		return Owner{}, false
	}
	addr, err := netip.ParseAddr(d.String(MaxName))
	o := Owner{Host{addr, d.Bool(), d.String(MaxName), d.Uint32()}, d.Uint32()}
	return o, err == nil && d.Err() == nil
}

// A Key is a permanent secret of the cluster. It keeps clients from choosing colliding ids.
type Key [32]byte

// hostMask selects the part of a client id that differs between the Hosts of one address.
const hostMask = 1<<32 - 1

// Clients returns a range that contains all client ids of an address, and few others.
func (k *Key) Clients(addr netip.Addr) (first, last uint64) {
	sum := binary.BigEndian.Uint64(k.sum("address", addr.AsSlice()))
	first = (cluster.FirstNLMClient | sum&cluster.LastNLMClient) &^ hostMask
	return first, first | hostMask
}

// Client returns the client id of h.
func (k *Key) Client(h Host) uint64 {
	first, _ := k.Clients(h.Addr)
	return first | binary.BigEndian.Uint64(k.sum("host", Owner{Host: h}.Encode()))&hostMask
}

// Digest returns the lock owner for o and its opaque owner handle. It leaves out the state
// number, which UNLOCK does not carry. It includes the server's address, because Linux
// numbers its processes separately for each one.
func (k *Key) Digest(o Owner, handle string, server netip.Addr) [16]byte {
	o.State = 0
	var e xdr.Encoder
	e.Raw(o.Encode())
	e.String(handle)
	e.Opaque(server.AsSlice())
	return [16]byte(k.sum("owner", e.Bytes()))
}

func (k *Key) sum(purpose string, data []byte) []byte {
	mac := hmac.New(sha256.New, k[:])
	mac.Write([]byte("hawser nlm " + purpose + "\x00"))
	mac.Write(data)
	return mac.Sum(nil)
}
