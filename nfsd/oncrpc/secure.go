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
	GSSIntegrity GSSService = 2 // rpc_gss_svc_integrity: arguments and results, too
	GSSPrivacy   GSSService = 3 // rpc_gss_svc_privacy: and nobody else can read them
)

// A GSSCred is who makes a call with RPCSEC_GSS.
type GSSCred struct {
	Principal string  // its name, that of its realm included
	ID        [8]byte // a digest of the name, for comparing
	Service   GSSService
	UID, GID  uint32
	GIDs      []uint32
	// Unresolved is set if the user database did not answer. The IDs are then not
	// the principal's, and the program should ask the client to retry.
	Unresolved bool
}

// A Security serves the calls of a Server that have RPCSEC_GSS credentials
// (RFC 2203). Its methods are called from several goroutines.
type Security interface {
	// Admit examines a call, and says what becomes of it.
	Admit(call *SecuredCall) Admission
}

// A SecuredCall is a call with an RPCSEC_GSS credential. All its bytes alias the
// request.
type SecuredCall struct {
	Call       *Call
	Peer       net.Addr
	Header     []byte // from the XID to the end of the credential, which is what the verifier vouches for
	Cred       []byte // rpc_gss_cred_t
	VerfFlavor Flavor
	Verf       []byte
	Body       []byte // what follows the verifier
}

// An Action is what becomes of a call with an RPCSEC_GSS credential.
type Action uint8

// The actions.
const (
	Drop    Action = iota // there is no reply
	Deny                  // Admission.Auth is the answer
	Answer                // Admission.Stat and Results are
	Execute               // it is executed
)

// An Admission says what becomes of a call.
type Admission struct {
	Action  Action
	Auth    AuthStat   // if denied
	Stat    AcceptStat // if answered
	Results []byte     // if answered with Success: XDR
	Verf    []byte     // the reply's RPCSEC_GSS verifier, if it is accepted; nil: AUTH_NONE
	Cred    *GSSCred   // if executed
	Args    []byte     // the arguments, if executed
	Seal    Sealer     // protects the results, if executed; nil: they go as they are
}

// A Sealer protects the results of one call.
type Sealer interface {
	// Lead says how many bytes go between the reply's header and its results.
	Lead() int
	// Seal makes the results what goes over the wire. The lead is the end of
	// the reply's prefix, and is filled in by it. After an error there is no reply.
	Seal(reply *xdr.Encoder) error
}

// serveSecured is serve for a call with an RPCSEC_GSS credential, whose header
// was decoded before.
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
		x.drop()
		return
	}

	call.Cred.GSS = a.Cred
	x.args.Init(a.Args)
	lead := 0
	if a.Seal != nil {
		lead = a.Seal.Lead()
	}
	x.prefix(a.Verf, lead)
	stat := c.s.dispatch(call, &x.enc)
	x.freeRequest()
	switch {
	case a.Seal == nil:
	case stat != Success:
		// Nothing but results is protected. All there may be is two numbers.
		rest := append([]byte(nil), x.enc.Bytes()...)
		x.prefix(a.Verf, 0)
		x.enc.Raw(rest)
	default:
		if err := a.Seal.Seal(&x.enc); err != nil {
			// RFC 2203 §5.3.3.4: no reply. The client would wait for ever on this connection.
			c.s.cfg.Logger.Error("failed to sign or encrypt reply; closing the connection", "peer", c.RemoteAddr(), "err", err)
			c.close(errUnsealed)
			x.drop()
			return
		}
	}
	x.reply(xid, a.Verf, stat)
}

// callFixed is what a call's header has before the length of the credential, in bytes.
const callFixed = 7 * 4

// prefix empties the encoder but for the room for mark, header and lead.
func (x *exchange) prefix(verf []byte, lead int) {
	n := replyHeader + (len(verf)+3)&^3 + lead
	buf := x.enc.Buffer()[:0]
	for n > len(blankReply) {
		buf = append(buf, blankReply[:]...)
		n -= len(blankReply)
	}
	x.enc.Init(append(buf, blankReply[:n]...))
}

// reply fills in mark and header of an accepted reply, and sends it.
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
