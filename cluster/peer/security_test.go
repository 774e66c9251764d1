package peer

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/pki"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// credentials returns those of the nodes a and b of a new secure cluster.
func credentials(t testing.TB) (a, b *pki.Credentials) {
	key := func() *pki.Key { return must(pki.LoadOrCreateKey(filepath.Join(t.TempDir(), "key"))) }
	ka, kb := key(), key()
	trust := must(pki.NewTrust(cluster.TLSRequired, cluster.TrustedNode{ID: "a", Key: ka.Public()}, cluster.TrustedNode{ID: "b", Key: kb.Public()}))
	return must(pki.Open("a", ka, trust)), must(pki.Open("b", kb, trust))
}

func listenOn(t *testing.T, network Network, self string, s Security) *Endpoint {
	e := listen(t, self, func(c *Config) { c.Network, c.Security = network, s })
	e.Handle(ServiceBlob, echo)
	e.Streams(1)
	return e
}

// presenting has another certificate than its Security.
type presenting struct {
	Security
	cert *tls.Certificate
}

func (p presenting) Certificate() (*tls.Certificate, error) { return p.cert, nil }

func TestSecurityRefusals(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		network := new(memnet.Network)
		ca, cb := credentials(t)
		expired := must(ca.Certificate())
		time.Sleep(365 * 24 * time.Hour)
		foreign, _ := credentials(t)
		b := listenOn(t, network, "b", cb)
		b.OnRecovered(func(Recovered) { t.Error("believed a recovery notice from an unauthenticated peer") })
		for _, x := range []struct {
			name, self string
			security   Security
			want       string
		}{
			{"plaintext", "a", nil, "--token"},
			{"another CA", "a", presenting{ca, must(foreign.Certificate())}, "does not accept"},
			{"expired", "a", presenting{ca, expired}, "does not accept"},
			{"another name", "c", ca, "does not accept"},
			{"no certificate", "a", presenting{ca, &tls.Certificate{}}, ""},
		} {
			e := listenOn(t, network, x.self, x.security)
			_, streamErr := e.DialStream(t.Context(), b.Addr().String(), 1)
			for _, err := range []error{streamErr, e.Ping(t.Context(), b.Addr().String())} {
				if !errors.Is(err, ErrUnreachable) || !strings.Contains(err.Error(), x.want) {
					t.Errorf("%s: got %v, want a refusal with %q", x.name, err, x.want)
				}
			}
			if err := b.Ping(t.Context(), e.Addr().String()); !errors.Is(err, ErrUnreachable) {
				t.Errorf("%s as the server: got %v, want a refusal", x.name, err)
			}
			e.SetClusterID(RecoveredID("c1", time.Now(), [4]byte{}))
			_, _ = e.Probe(t.Context(), b.Addr().String())
		}
		a := listenOn(t, network, "a", ca)
		greet := func(_ context.Context, conn *tls.Conn) error {
			h := hello{version: helloVersion, use: useCalls, node: "a"}
			_, _ = conn.Write(h.append(nil))
			_, err := readHello(conn)
			return err
		}
		conf := a.tlsConfig()
		if a.Enroll(t.Context(), b.Addr().String(), conf, greet) == nil {
			t.Error("an enrollment connection reached the services")
		}
		conf.MinVersion, conf.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
		if err := a.Enroll(t.Context(), b.Addr().String(), conf, greet); err == nil || !strings.Contains(err.Error(), "protocol version") {
			t.Errorf("TLS 1.2: got %v, want a refusal", err)
		}
	})
}

func TestRevocationClosesConnections(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		network := new(memnet.Network)
		ca, cb := credentials(t)
		a, b := listenOn(t, network, "a", ca), listenOn(t, network, "b", cb)
		body := make([]byte, MaxBody)
		must(rand.NewChaCha8([32]byte{}).Read(body))
		pairs := [][2]*Endpoint{{a, b}, {b, a}}
		for _, p := range pairs {
			must(p[0].DialStream(t.Context(), p[1].Addr().String(), 1))
			if r := must(p[0].Call(t.Context(), p[1].Addr().String(), ServiceBlob, 0, nil, body[:7], body[7:])); !bytes.Equal(r.Body, body) {
				t.Error("the body changed")
			}
		}
		synctest.Wait()
		trust := cb.Trust()
		trust.Nodes = trust.Nodes[1:]
		b.SetSecurity(cb.With(trust))
		if n := len(b.liveConns()); n != 0 {
			t.Errorf("%d connections survived the revocation", n)
		}
		for _, p := range pairs {
			if err := p[0].Ping(t.Context(), p[1].Addr().String()); !errors.Is(err, ErrUnreachable) {
				t.Errorf("from %s: got %v, want a refusal", p[0].cfg.Self, err)
			}
		}
	})
}

func TestConversionDrainsCalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		network := new(memnet.Network)
		ca, cb := credentials(t)
		a, b, outsider := listenOn(t, network, "a", nil), listenOn(t, network, "b", nil), listenOn(t, network, "c", nil)
		b.Handle(ServicePropose, func(context.Context, *Request) (Reply, error) {
			time.Sleep(5 * time.Second)
			return Reply{}, nil
		})
		must(outsider.DialStream(t.Context(), b.Addr().String(), 1))
		trust := ca.Trust()
		for trust.Mode = cluster.TLSAccepted; trust.Mode <= cluster.TLSRequired; trust.Mode++ {
			a.SetSecurity(ca.With(trust))
			if _, err := a.Call(t.Context(), b.Addr().String(), ServicePropose, 0, nil); err != nil {
				t.Errorf("mode %v: %v", trust.Mode, err)
			}
			b.SetSecurity(cb.With(trust))
		}
		if n := a.Plaintext() + b.Plaintext(); n != 0 {
			t.Errorf("%d plaintext connections survived", n)
		}
	})
}

// Package net names the operation in its errors, and quickio uses the raw ones.
func TestTLSUsesQuickIO(t *testing.T) {
	ca, cb := credentials(t)
	a, b := listen(t, "a", nil), listen(t, "b", nil)
	a.SetSecurity(ca)
	b.SetSecurity(cb)
	streams := b.Streams(1)
	dialed := must(a.DialStream(t.Context(), b.Addr().String(), 1))
	accepted := must(streams.Accept())
	for _, conn := range []net.Conn{dialed, accepted} {
		defer conn.Close()
		if err := conn.SetDeadline(time.Unix(1, 0)); err != nil {
			t.Fatal(err)
		}
		_, readErr := conn.Read(make([]byte, 1))
		_, writeErr := conn.Write(make([]byte, 1))
		for want, err := range map[string]error{"raw-read": readErr, "raw-write": writeErr} {
			if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != want || !op.Timeout() {
				t.Errorf("got %v, want a timeout of %s", err, want)
			}
		}
	}
}

// BenchmarkBulk transfers 1 MiB blobs over loopback: from memory, as a put does, and from
// the page cache, as a read does. Both ends share this machine's CPUs.
func BenchmarkBulk(b *testing.B) {
	const size = 1 << 20
	file := must(os.Create(filepath.Join(b.TempDir(), "blob")))
	defer file.Close()
	must(file.Write(make([]byte, size)))
	cached := FileRange{FD: int(file.Fd()), Len: size}
	for _, op := range []string{"put", "read"} {
		for _, secure := range []bool{false, true} {
			b.Run(fmt.Sprintf("%s/tls=%v", op, secure), func(b *testing.B) {
				x, y := listen(b, "a", nil), listen(b, "b", nil)
				if secure {
					cx, cy := credentials(b)
					x.SetSecurity(cx)
					y.SetSecurity(cy)
				}
				body, reply := bytes.Repeat([]byte{1}, size), Reply{}
				if op == "read" {
					body, reply = nil, Reply{File: cached}
				}
				y.Handle(ServiceBlob, func(context.Context, *Request) (Reply, error) { return reply, nil })
				b.SetBytes(size)
				b.SetParallelism(2)
				b.ResetTimer()
				b.RunParallel(func(pb *testing.PB) {
					for pb.Next() {
						must(x.Call(b.Context(), y.Addr().String(), ServiceBlob, 0, nil, body)).Release()
					}
				})
			})
		}
	}
}
