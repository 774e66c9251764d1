package oncrpc

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

func probe(procedure uint32) []byte {
	return words(9, msgCall, 2, testProg, 1, procedure, uint32(AuthTLS), 0, 0, 0)
}

var (
	probeAccepted = append(append(words(9, msgReply, msgAccepted, 0, 8), "STARTTLS"...), words(0)...)
	probeDenied   = words(9, msgReply, msgDenied, rejectAuth, uint32(AuthBadCred))
)

// tlsPair returns matching configurations of a server and an anonymous client.
func tlsPair(t *testing.T) (ca *testcert.Cert, server, client *tls.Config) {
	ca = testcert.NewCA(t)
	client = ca.Config(nil)
	client.ServerName = "nas"
	return ca, ca.Config(ca.Issue(t, "nas")), client
}

func exchangeRecord(t *testing.T, nc net.Conn, call, want []byte) {
	t.Helper()
	if _, err := nc.Write(record(call)); err != nil {
		t.Fatal(err)
	}
	if got := readRecord(t, nc); !bytes.Equal(got, want) {
		t.Fatalf("reply to %x is %x, want %x", call, got, want)
	}
}

// pipeTo connects to a server that replies with each call's transport, once gate is closed.
func pipeTo(t *testing.T, cfg *tls.Config, gate <-chan struct{}) (net.Conn, *Conn) {
	srv := NewServer(Config{TLS: cfg, Programs: []Program{{
		Number: testProg, MinVersion: 1, MaxVersion: 1,
		Handler: HandlerFunc(func(call *Call, reply *xdr.Encoder) AcceptStat {
			<-gate
			reply.Uint32(uint32(call.Transport))
			return Success
		}),
	}}})
	t.Cleanup(srv.Close)
	a, b := net.Pipe()
	c, err := srv.Attach(a)
	if err != nil {
		t.Fatal(err)
	}
	return b, c
}

// A cleartext call that is in flight at the probe finishes, as cleartext, before the upgrade.
func TestTLSTransportOfCalls(t *testing.T) {
	for _, c := range []struct {
		present, verify bool
		want            TransportSecurity
	}{{false, true, TransportTLS}, {true, false, TransportTLS}, {true, true, TransportMTLS}} {
		synctest.Test(t, func(t *testing.T) {
			ca, server, client := tlsPair(t)
			if c.present {
				client.Certificates = []tls.Certificate{ca.Issue(t, "host").Certificate}
			}
			if !c.verify {
				server.ClientAuth = tls.NoClientCert
			}
			gate := make(chan struct{})
			nc, _ := pipeTo(t, server, gate)
			call := callBody(1, testProg, 1, 1)
			if _, err := nc.Write(append(record(call), record(probe(0))...)); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			close(gate)
			for _, want := range [][]byte{words(1, msgReply, 0, 0, 0, 0, uint32(TransportNone)), probeAccepted} {
				if got := readRecord(t, nc); !bytes.Equal(got, want) {
					t.Fatalf("got reply %x, want %x", got, want)
				}
			}
			tc := tls.Client(nc, client)
			exchangeRecord(t, tc, call, words(1, msgReply, 0, 0, 0, 0, uint32(c.want)))
			exchangeRecord(t, tc, probe(0), probeDenied)
		})
	}
}

func TestTLSPayloadsAndCallbacks(t *testing.T) {
	_, server, client := tlsPair(t)
	s := newService()
	_, addr := serve(t, s, Config{TLS: server})
	tc, err := StartTLS(t.Context(), dialRaw(t, addr), testProg, 1, client)
	if err != nil {
		t.Fatal(err)
	}
	peer := NewServer(Config{Programs: []Program{{Number: testProg, MinVersion: 1, MaxVersion: 1, Handler: s}}})
	defer peer.Close()
	c, err := peer.Attach(tc)
	if err != nil {
		t.Fatal(err)
	}
	for procedure, k := range map[uint32]struct{ args, want []byte }{
		procEcho: {s.payload, s.payload},
		procRead: {words(1 << 20), append(words(1<<20), s.payload...)},
		procBack: {words(4), words(5)},
	} {
		r, err := c.Call(t.Context(), &Request{Program: testProg, Version: 1, Procedure: procedure, Encode: func(e *xdr.Encoder) { e.Raw(k.args) }})
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(r.Results.FixedOpaque(r.Results.Remaining()), k.want) {
			t.Errorf("procedure %d returned wrong results", procedure)
		}
		r.Release()
	}
}

func TestTLSRefusesHandshake(t *testing.T) {
	ca, server, client := tlsPair(t)
	reloading := &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return server, nil }}
	_, addr := serve(t, newService(), Config{TLS: reloading})
	presents := func(cert *testcert.Cert) func(*tls.Config) {
		return func(c *tls.Config) { c.Certificates = []tls.Certificate{cert.Certificate} }
	}
	for name, change := range map[string]func(*tls.Config){
		"TLS 1.2":     func(c *tls.Config) { c.MaxVersion = tls.VersionTLS12 },
		"other ALPN":  func(c *tls.Config) { c.NextProtos = []string{"h2"} },
		"unknown CA":  presents(testcert.NewCA(t).Issue(t, "host")),
		"expired":     presents(ca.Issue(t, "host", func(c *x509.Certificate) { c.NotAfter = c.NotBefore.Add(time.Hour) })),
		"server only": presents(ca.Issue(t, "host", func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} })),
	} {
		t.Run(name, func(t *testing.T) {
			cfg := client.Clone()
			change(cfg)
			nc := dialRaw(t, addr)
			exchangeRecord(t, nc, probe(0), probeAccepted)
			tc := tls.Client(nc, cfg)
			_, _ = tc.Write(record(callBody(1, testProg, 1, procNull)))
			if _, err := tc.Read(make([]byte, 1)); err == nil {
				t.Fatal("the call was answered")
			}
		})
	}
}

func TestTLSRefusesProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, server, client := tlsPair(t)
		nc, _ := pipeTo(t, nil, nil)
		if _, err := StartTLS(t.Context(), nc, testProg, 1, client); !errors.Is(err, ErrNoTLS) {
			t.Errorf("without a certificate: got %v, want %v", err, ErrNoTLS)
		}

		nc, c := pipeTo(t, server, nil)
		exchangeRecord(t, nc, probe(procEcho), probeDenied)
		exchangeRecord(t, nc, words(9, msgCall, 2, testProg, 1, 0, uint32(AuthTLS), 4, 0, 0, 0), probeDenied)
		exchangeRecord(t, nc, probe(0), probeAccepted)
		if <-c.Done(); c.Err() != errSlowRead {
			t.Errorf("stalled handshake: got %v, want %v", c.Err(), errSlowRead)
		}
	})
}

func TestTLSRefusesCleartextAfterProbe(t *testing.T) {
	_, server, _ := tlsPair(t)
	_, addr := serve(t, newService(), Config{TLS: server})
	nc := dialRaw(t, addr)
	if _, err := nc.Write(append(record(probe(0)), record(callBody(1, testProg, 1, procNull))...)); err != nil {
		t.Fatal(err)
	}
	wantClosed(t, nc)
}

func FuzzTLSProbe(f *testing.F) {
	f.Add(probe(0))
	f.Add(record(probeAccepted, 5, 7))
	f.Add(record(probeDenied))
	f.Fuzz(func(t *testing.T, in []byte) {
		if isProbe(in) {
			call := Call{Args: xdr.NewDecoder(in)}
			decodeCall(&call, new(AuthSys))
			if call.Cred.Flavor != AuthTLS || call.Procedure != 0 {
				t.Fatalf("took %+v for a probe", call)
			}
		}
		r := bytes.NewReader(in)
		if readProbeReply(r, 9) == nil && readProbeReply(bytes.NewReader(in[:len(in)-r.Len()-1]), 9) == nil {
			t.Fatal("read beyond the reply")
		}
	})
}
