package oncrpc

import (
	"net/netip"
	"reflect"
	"testing"

	"github.com/hawserfs/hawser/nfsd/xdr"
)

var datagramPeer = netip.MustParseAddrPort("127.0.0.1:700")

// datagramServer has program 1 on UDP, and 2 only on TCP. Procedure n returns n words; 0 returns no reply.
func datagramServer(t testing.TB, onClose func()) *Server {
	h := HandlerFunc(func(call *Call, reply *xdr.Encoder) AcceptStat {
		call.Conn.OnClose(onClose)
		if call.Procedure == 0 {
			call.Conn.Close()
		}
		reply.Raw(make([]byte, 4*(call.Procedure%1024)))
		return Success
	})
	s := NewServer(Config{Programs: []Program{{Number: 1, Handler: h, UDP: true}, {Number: 2, Handler: h}}})
	t.Cleanup(s.Close)
	return s
}

func TestDatagram(t *testing.T) {
	closed := 0
	s := datagramServer(t, func() { closed++ })
	for name, c := range map[string]struct {
		call Request
		want error
	}{
		"largest reply": {Request{Program: 1, Procedure: 20}, nil},
		"amplifying":    {Request{Program: 1, Procedure: 21}, &CallError{Stat: SystemErr}},
		"TCP only":      {Request{Program: 2, Procedure: 1}, &CallError{Stat: ProgUnavail}},
		"RPCSEC_GSS":    {Request{Program: 1, Cred: Cred{Flavor: RPCSecGSS}}, &CallError{Denied: true, Auth: AuthBadCred}},
	} {
		c.call.XID = 7
		reply := s.ServeDatagram(c.call.Marshal(), datagramPeer, datagramPeer)
		if xid, _, err := ParseReply(reply); xid != 7 || !reflect.DeepEqual(err, c.want) {
			t.Errorf("%s: got xid %d, %v; want 7, %v", name, xid, err, c.want)
		}
		if s.ServeDatagram(reply, datagramPeer, datagramPeer) != nil {
			t.Errorf("%s: a reply was answered, so two servers could loop", name)
		}
	}
	if s.ServeDatagram((&Request{Program: 1}).Marshal(), datagramPeer, datagramPeer) != nil {
		t.Error("got a reply after Conn.Close")
	}
	if closed != 3 {
		t.Errorf("OnClose ran %d times, want 3", closed)
	}
}

func FuzzDatagram(f *testing.F) {
	s := datagramServer(f, func() {})
	f.Add((&Request{Program: 1, Procedure: 99, Cred: Cred{Flavor: AuthSysF, Sys: &AuthSys{}}}).Marshal())
	f.Fuzz(func(t *testing.T, request []byte) {
		if reply := s.ServeDatagram(request, datagramPeer, datagramPeer); len(reply) > len(request)+maxGrowth {
			t.Fatalf("got %d bytes for %d", len(reply), len(request))
		}
	})
}
