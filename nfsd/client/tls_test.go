package client_test

import (
	"context"
	"crypto/tls"
	"errors"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// serveMTLS starts a server that fails the test on any call without mutual TLS.
func serveMTLS(t *testing.T, cfg *tls.Config) string {
	s, err := nfsd.Listen(nfsd.Config{Listen: []string{"127.0.0.1:0"}, TLS: cfg, Programs: []oncrpc.Program{{
		Number: proto.Program, MinVersion: proto.Version, MaxVersion: proto.Version,
		Handler: oncrpc.HandlerFunc(func(call *oncrpc.Call, _ *xdr.Encoder) oncrpc.AcceptStat {
			if call.Transport != oncrpc.TransportMTLS {
				t.Errorf("got a call with xprtsec=%v, want mtls", call.Transport)
			}
			return oncrpc.Success
		}),
	}}})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- s.Serve() }()
	t.Cleanup(func() {
		s.Close()
		<-done
	})
	return s.Addrs()[0].String()
}

func TestTLS(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testtier.Guard)
	defer cancel()
	ca := testcert.NewCA(t)
	good, foreign := ca.Config(ca.Issue(t, "127.0.0.1")), ca.Config(testcert.NewCA(t).Issue(t, "127.0.0.1"))
	for _, v40 := range []bool{false, true} {
		c := client.DialRaw(serveMTLS(t, good), client.Options{V40: v40, TLS: good})
		for i := range 2 {
			if err := c.Null(ctx); err != nil {
				t.Errorf("v40=%v, connection %d: %v", v40, i, err)
			}
			c.Drop(0)
		}
		_ = c.Abort()

		dial := func(server, own *tls.Config) error {
			_, err := client.Dial(ctx, serveMTLS(t, server), client.Options{V40: v40, TLS: own})
			return err
		}
		if err := dial(nil, good); !errors.Is(err, oncrpc.ErrNoTLS) {
			t.Errorf("v40=%v, server without TLS: %v", v40, err)
		}
		if err := dial(good, foreign); !errors.Is(err, client.ErrTLSRejected) {
			t.Errorf("v40=%v, untrusted client: %v", v40, err)
		}
		for _, server := range []*tls.Config{foreign, ca.Config(ca.Issue(t, "other"))} {
			if err := dial(server, good); !errors.As(err, new(*tls.CertificateVerificationError)) {
				t.Errorf("v40=%v, untrusted server: %v", v40, err)
			}
		}
	}
}
