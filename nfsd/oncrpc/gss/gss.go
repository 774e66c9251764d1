package gss

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"log/slog"
	"time"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// The values of a credential's gss_proc (RFC 2203 §5).
const (
	procData         = 0
	procInit         = 1
	procContinueInit = 2
	procDestroy      = 3
)

const version1 = 1 // RPCSEC_GSS_VERS_1

// maxToken bounds a client's first token, in bytes. A ticket with much authorization data takes
// a few tens of KiB.
const maxToken = 64 << 10

// procNull is NULLPROC, which all control messages use.
const procNull = 0

// A Config configures a Server. Zero fields select the defaults unless they are required.
type Config struct {
	Mechanism Mechanism // required
	Max       int       // contexts (default 16384)
	Now       func() time.Time
	Logger    *slog.Logger
	// Resolve maps a principal to its user, and is required. It is called for each request, so it
	// should cache its results. With an error it returns an unprivileged user,
	// and the call's credential is marked Unresolved.
	Resolve func(ctx context.Context, principal string) (User, error)
}

// A Server holds the contexts of a front-end. It implements oncrpc.Security.
type Server struct {
	cfg   Config
	table *table
}

var _ oncrpc.Security = (*Server)(nil)

// New returns a Server without contexts.
func New(cfg Config) (*Server, error) {
	if cfg.Mechanism == nil || cfg.Resolve == nil {
		return nil, errors.New("gss: Config.Mechanism and Config.Resolve must be set")
	}
	cfg.Max = cmp.Or(cfg.Max, 16384)
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Server{cfg: cfg, table: newTable(cfg.Max)}, nil
}

// A credential is rpc_gss_cred_t.
type credential struct {
	version, proc, seq uint32
	service            oncrpc.GSSService
	handle             []byte
}

func (c *credential) decode(body []byte) bool {
	var d xdr.Decoder
	d.Init(body)
	c.version, c.proc, c.seq = d.Uint32(), d.Uint32(), d.Uint32()
	c.service = oncrpc.GSSService(d.Uint32())
	c.handle = d.Opaque(len(body))
	return d.Err() == nil && d.Remaining() == 0
}

func deny(why oncrpc.AuthStat) oncrpc.Admission {
	return oncrpc.Admission{Action: oncrpc.Deny, Auth: why}
}

// Admit implements oncrpc.Security.
func (s *Server) Admit(call *oncrpc.SecuredCall) oncrpc.Admission {
	var c credential
	ok := c.decode(call.Cred)
	creating := c.proc == procInit || c.proc == procContinueInit
	switch {
	case len(call.Cred) >= 4 && c.version != version1 && creating:
		return deny(oncrpc.AuthRejectedCred) // RFC 2203 §5.2.3.2
	case !ok, c.version != version1, c.proc > procDestroy:
		return deny(oncrpc.AuthBadCred) // §5.3.3.3
	case creating:
		return s.create(call, &c)
	}
	return s.data(call, &c)
}

// create handles a context creation request (RFC 2203 §5.2).
func (s *Server) create(call *oncrpc.SecuredCall, c *credential) oncrpc.Admission {
	switch {
	case call.Call.Procedure != procNull:
		return deny(oncrpc.AuthBadCred)
	case call.VerfFlavor != oncrpc.AuthNone || len(call.Verf) != 0:
		return deny(oncrpc.AuthBadVerf)
	case c.proc == procContinueInit, len(c.handle) != 0:
		// A Mechanism needs only one token, so there is nothing to continue. CREDPROBLEM is not
		// allowed in reply to a creation request (§5.2.3.2).
		return deny(oncrpc.AuthBadCred)
	}
	var d xdr.Decoder
	d.Init(call.Body)
	token := d.Opaque(maxToken)
	if d.Err() != nil || d.Remaining() != 0 {
		return oncrpc.Admission{Action: oncrpc.Answer, Stat: oncrpc.GarbageArgs}
	}
	made, err := s.cfg.Mechanism.Accept(token, call.Peer)
	e := &entry{ctx: made.Context, principal: made.Principal, expires: made.Expires}
	digest := sha256.Sum256([]byte(made.Principal))
	copy(e.id[:], digest[:])
	var verf []byte
	if err == nil {
		verf, err = e.ctx.MIC(binary.BigEndian.AppendUint32(nil, windowSize))
	}
	if err == nil {
		s.table.add(e)
	}
	var out xdr.Encoder
	if err != nil {
		fault := &Error{Major: StatusFailure, Err: err}
		errors.As(err, &fault)
		s.cfg.Logger.Warn("rejected RPCSEC_GSS context", "peer", call.Peer, "err", err)
		out.Opaque(nil)
		out.Uint32(fault.Major)
		out.Uint32(fault.Minor)
		out.Uint32(0)
		out.Opaque(nil)
		return oncrpc.Admission{Action: oncrpc.Answer, Results: out.Bytes()}
	}
	s.cfg.Logger.Debug("established RPCSEC_GSS context", "peer", call.Peer, "principal", e.principal, "expires", e.expires)
	out.Opaque(e.handle[:])
	out.Uint32(StatusComplete)
	out.Uint32(0)
	out.Uint32(windowSize)
	out.Opaque(made.Token)
	return oncrpc.Admission{Action: oncrpc.Answer, Results: out.Bytes(), Verf: verf}
}

// data examines a call that belongs to a context (RFC 2203 §5.3.3).
func (s *Server) data(call *oncrpc.SecuredCall, c *credential) oncrpc.Admission {
	if c.service < oncrpc.GSSNone || c.service > oncrpc.GSSPrivacy {
		return deny(oncrpc.AuthBadCred)
	}
	e := s.table.get(c.handle)
	switch {
	case e == nil:
		return deny(oncrpc.GSSCredProblem)
	case !s.cfg.Now().Before(e.expires):
		s.table.drop(e)
		return deny(oncrpc.GSSCtxProblem)
	case c.seq > maxSeq:
		return deny(oncrpc.GSSCtxProblem)
	case call.VerfFlavor != oncrpc.RPCSecGSS || e.ctx.VerifyMIC(call.Verf, call.Header) != nil:
		return deny(oncrpc.GSSCredProblem)
	}
	e.mu.Lock()
	fresh := e.win.use(c.seq)
	e.mu.Unlock()
	if !fresh {
		return oncrpc.Admission{Action: oncrpc.Drop}
	}
	verf, err := e.ctx.MIC(binary.BigEndian.AppendUint32(nil, c.seq))
	if err != nil {
		return deny(oncrpc.GSSCtxProblem) // §5.3.3.4.1
	}
	if c.proc == procDestroy {
		if call.Call.Procedure != procNull {
			return deny(oncrpc.AuthBadCred)
		}
		s.table.drop(e)
		return oncrpc.Admission{Action: oncrpc.Answer, Verf: verf}
	}
	args, ok := e.open(c, call.Body)
	if !ok {
		return oncrpc.Admission{Action: oncrpc.Answer, Stat: oncrpc.GarbageArgs, Verf: verf}
	}
	u, err := s.cfg.Resolve(call.Call.Context(), e.principal)
	a := oncrpc.Admission{Action: oncrpc.Execute, Verf: verf, Args: args, Cred: &oncrpc.GSSCred{
		Principal: e.principal, ID: e.id, Service: c.service, UID: u.UID, GID: u.GID, GIDs: u.GIDs, Unresolved: err != nil,
	}}
	switch c.service {
	case oncrpc.GSSIntegrity:
		a.Seal = &integrity{e.ctx, c.seq}
	case oncrpc.GSSPrivacy:
		a.Seal = &privacy{e.ctx, c.seq}
	}
	return a
}
