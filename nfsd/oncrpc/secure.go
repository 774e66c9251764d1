package oncrpc

import (
	"encoding/binary"
	"net"

	"github.com/hawserfs/hawser/nfsd/xdr"
)

// A GSSService is how much of a call RPCSEC_GSS protects (RFC 2203 §5).
type GSSService uint32

// The services.
const (
	GSSNone      GSSService = 1 // rpc_gss_svc_none: headers only
	GSSIntegrity GSSService = 2 // rpc_gss_svc_integrity: also signs arguments and results
	GSSPrivacy   GSSService = 3 // rpc_gss_svc_privacy: also encrypts them
)

// A GSSCred identifies a caller that RPCSEC_GSS has authenticated.
type GSSCred struct {
	Principal string  // including the realm
	ID        [8]byte // a digest of Principal, for comparisons
	Service   GSSService
	UID, GID  uint32
	GIDs      []uint32
	// Unresolved is set if the user database did not answer. The IDs are then not
	// the principal's, and the program should ask the client to retry.
	Unresolved bool
}

// A Security authenticates a Server's calls that have RPCSEC_GSS credentials (RFC 2203). It must
// be safe for concurrent use.
type Security interface {
	// Admit examines a call and decides how the Server handles it.
	Admit(call *SecuredCall) Admission
}

// A SecuredCall is a call with an RPCSEC_GSS credential. All its bytes alias the
// request.
type SecuredCall struct {
	Call       *Call
	Peer       net.Addr
	Header     []byte // the bytes that the verifier signs: from the XID through the credential
	Cred       []byte // rpc_gss_cred_t
	VerfFlavor Flavor
	Verf       []byte
	Body       []byte // what follows the verifier
}

// An Action says how a Server handles a call with an RPCSEC_GSS credential.
type Action uint8

// The actions.
const (
	Drop    Action = iota // send no reply
	Deny                  // reject the call with Admission.Auth
	Answer                // reply with Admission.Stat and Results
	Execute               // dispatch the call to its program
)

// An Admission is a Security's decision about a call.
type Admission struct {
	Action  Action
	Auth    AuthStat   // for Deny
	Stat    AcceptStat // for Answer
	Results []byte     // for Answer with Success; XDR-encoded
	Verf    []byte     // the RPCSEC_GSS verifier of an accepted reply; nil means AUTH_NONE
	Cred    *GSSCred   // for Execute
	Args    []byte     // for Execute: the unwrapped arguments
	Seal    Sealer     // for Execute: protects the results, unless nil
}

// A Sealer protects the results of one call.
type Sealer interface {
	// Lead returns the number of bytes to reserve between the reply's header and its results.
	Lead() int
	// Seal signs or encrypts the results in reply, and fills in the lead, which is the end of
	// the reply's prefix. After an error, no reply is sent.
	Seal(reply *xdr.Encoder) error
}

// serveSecured is serve for a call with an RPCSEC_GSS credential, whose header has been decoded.
func (x *exchange) serveSecured() {
	c, call := x.conn, &x.call
	xid := call.XID
	d := call.Args
	end := d.Offset()
	in := SecuredCall{Call: call, Peer: c.RemoteAddr(), Body: d.Between(end, end+d.Remaining())}
	head := xdr.NewDecoder(d.Between(0, end))
	head.Skip(callFixed)
	in.Cred = head.Opaque(maxAuthBody)
	in.Header = d.Between(0, head.Offset())
	in.VerfFlavor = Flavor(head.Uint32())
	in.Verf = head.Opaque(maxAuthBody)

	a := c.s.cfg.Security.Admit(&in)
	switch a.Action {
	case Deny:
		x.deny(xid, badCred, a.Auth)
		return
	case Answer:
		x.prefix(a.Verf, 0)
		if a.Stat == Success {
			x.enc.Raw(a.Results)
		}
		x.freeRequest()
		x.reply(xid, a.Verf, a.Stat)
		return
	case Execute:
	default:
		c.s.stats.rejected.Add(1)
		if c.rdma != nil {
			c.close(errDropped)
		}
		x.drop()
		return
	}

	call.Cred.GSS = a.Cred
	x.args.Init(a.Args)
	lead := 0
	if a.Seal != nil {
		lead = a.Seal.Lead()
		if call.chunks != nil {
			call.chunks.sealed = true
		}
	}
	x.prefix(a.Verf, lead)
	stat := c.s.dispatch(call, &x.enc)
	if call.silent {
		x.drop()
		return
	}
	x.freeRequest()
	switch {
	case a.Seal == nil:
	case stat != Success:
		// Only results are protected. An error carries at most a range of versions.
		rest := append([]byte(nil), x.enc.Bytes()...)
		x.prefix(a.Verf, 0)
		x.enc.Raw(rest)
	default:
		if err := a.Seal.Seal(&x.enc); err != nil {
			// RFC 2203 §5.3.3.4 forbids a reply. Close the connection, or the client would wait
			// forever.
			c.s.cfg.Logger.Error("failed to sign or encrypt reply; closing the connection", "peer", c.RemoteAddr(), "err", err)
			c.close(errUnsealed)
			x.drop()
			return
		}
	}
	x.reply(xid, a.Verf, stat)
}

// callFixed is the offset of the credential's length in a call, in bytes.
const callFixed = 7 * 4

// prefix resets the encoder, reserving space for the record mark, the header and the lead.
func (x *exchange) prefix(verf []byte, lead int) {
	n := replyHeader + (len(verf)+3)&^3 + lead
	buf := x.enc.Buffer()[:0]
	for n > len(blankReply) {
		buf = append(buf, blankReply[:]...)
		n -= len(blankReply)
	}
	x.enc.Init(append(buf, blankReply[:n]...))
}

// reply fills in the record mark and the header of an accepted reply, and sends it.
func (x *exchange) reply(xid uint32, verf []byte, stat AcceptStat) {
	h := x.enc.Prefix()
	size := x.enc.Len() + len(h) - markSize
	putReplyHeader(h, size, xid, stat)
	if verf != nil {
		binary.BigEndian.PutUint32(h[16:], uint32(RPCSecGSS))
		binary.BigEndian.PutUint32(h[20:], uint32(len(verf)))
		padded := (len(verf) + 3) &^ 3
		clear(h[24+copy(h[24:], verf) : 24+padded])
		binary.BigEndian.PutUint32(h[24+padded:], uint32(stat))
	}
	x.conn.send(x, &x.enc)
}
