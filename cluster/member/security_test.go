package member

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/pki"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantRefusal(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), pki.TokenPrefix) {
		t.Errorf("got %v, want an error with %q and no token", err, want)
	}
}

func (n *testNode) token(t *testing.T, ttl time.Duration) string {
	t.Helper()
	token, _, err := n.Security().Token(within(t, time.Minute), ttl, false)
	succeed(t, err)
	return token
}

// enrollNew starts a node and joins it through n.
func (n *testNode) enrollNew(t *testing.T, name cluster.NodeID) *testNode {
	t.Helper()
	joiner := startNode(t, name, t.TempDir(), loopback.Any())
	succeed(t, joiner.Security().Join(within(t, time.Minute), n.addr, n.token(t, time.Hour)))
	return joiner
}

func secureFounder(t *testing.T) *testNode {
	t.Helper()
	n := startNode(t, "n1", t.TempDir(), loopback.Any())
	succeed(t, n.Security().Init(within(t, time.Minute), "test", cluster.Class{Copies: 1}))
	return n
}

func secureCluster3(t *testing.T) (n1, n2, n3 *testNode) {
	t.Helper()
	n1 = secureFounder(t)
	n2 = n1.enrollNew(t, "n2")
	n3 = n2.enrollNew(t, "n3")
	awaitVoters(t, n1, n2, n3)
	return n1, n2, n3
}

func TestSecureJoin(t *testing.T) {
	simulate(t, func(t *testing.T) {
		ctx := within(t, 5*time.Minute)
		n1, other := secureFounder(t), secureFounder(t)
		n2 := startNode(t, "n2", t.TempDir(), loopback.Any())
		join := func(n *testNode, token string) error { return n.Security().Join(ctx, n1.addr, token) }
		revoked := n1.token(t, time.Hour)
		expired, _, err := n1.Security().Token(ctx, time.Second, true)
		succeed(t, err)
		time.Sleep(2 * time.Second)
		token := n1.token(t, time.Hour)
		extended, err := pki.ParseToken(expired)
		succeed(t, err)
		extended.Expires = extended.Expires.Add(time.Hour)

		wantRefusal(t, n2.Join(ctx, n1.addr), "--token")
		wantRefusal(t, join(n2, token[:50]), "malformed")
		wantRefusal(t, join(n2, expired), "expired")
		wantRefusal(t, join(n2, extended.Encode()), "invalid")
		wantRefusal(t, join(n2, revoked), "revoked")
		wantRefusal(t, join(n2, other.token(t, time.Hour)), "token belongs to another cluster")
		wantRefusal(t, join(other, token), "node belongs to another cluster")
		wantRefusal(t, join(startNode(t, "n1", t.TempDir(), loopback.Any()), token), "already exists")
		_, _, err = n1.Security().Token(ctx, 0, false)
		wantRefusal(t, err, "lifetime")
		r, err := n1.RegistryAt(ctx)
		succeed(t, err)
		if n2.Member() || len(r.Nodes()) != 1 || !r.Trust().CreatedSecure {
			t.Fatalf("got %+v and %+v, want a secure cluster of one node", r.Nodes(), r.Trust())
		}
		version := r.Trust().Version
		for want, c := range map[cluster.Errno]*registry.SetTrust{
			cluster.ESTALE: {Previous: version - 1, Trust: cluster.Trust{Version: version + 1, Mode: cluster.TLSRequired}},
			cluster.EINVAL: {Previous: version, Trust: cluster.Trust{Version: version + 1, Mode: cluster.TLSOff}},
		} {
			if _, err := n1.groups.propose0(ctx, c); !errors.Is(err, want) {
				t.Errorf("%+v: got %v, want %v", c, err, want)
			}
		}

		// The joiner loses the first reply, and repeats the command once it is a member.
		parsed, _ := pki.ParseToken(token)
		_, err = n2.membership.requestEnrollment(ctx, n1.addr, parsed, false)
		succeed(t, errors.Join(err, join(n2, token), join(n2, token)))

		before, err := n2.Security().Certificates(ctx)
		succeed(t, err)
		after, err := n2.Security().Renew(ctx)
		succeed(t, err)
		for i := range 2 {
			if before[i].Serial == "" || after[i].Serial == "" || before[i].Serial == after[i].Serial {
				t.Errorf("renewal changed %+v to %+v", before[i], after[i])
			}
		}

		// The only voter must stay connected until its successor votes.
		succeed(t, n2.RemoveNode(ctx, "n1"))
		if n1.endpoint.Ping(ctx, n2.addr) == nil {
			t.Error("the removed node is still accepted")
		}
		n3 := startNode(t, "n3", t.TempDir(), loopback.Any())
		wantRefusal(t, n3.Security().Join(ctx, n2.addr, n1.keys.current.Load().Token(time.Now().Add(time.Hour)).Encode()), "revoked")
		n1.endpoint.HandleEnrollment(func(_ context.Context, conn *tls.Conn) error {
			var q enrollRequest
			err := json.NewDecoder(conn).Decode(&q)
			return errors.Join(err, json.NewEncoder(conn).Encode(enrollReply{Proof: q.Proof}))
		})
		wantRefusal(t, join(n3, n2.token(t, time.Hour)), "not a current member")
	})
}

func TestSecureConversion(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		ctx := within(t, 10*time.Minute)
		old := startNode(t, "old", t.TempDir(), loopback.Any())
		succeed(t, old.Init(ctx, "old", cluster.Class{Copies: 1}))
		wantRefusal(t, old.Security().Init(ctx, "old", cluster.Class{Copies: 1}), "cluster secure")
		_, _, err := old.Security().Token(ctx, time.Hour, false)
		wantRefusal(t, err, "not secure")
		old.stop(t)

		nodes := votingCluster(t, 3, oneCopy)
		notice := nodes[1].Obituary()
		s := nodes[0].Security()
		restart := func() {
			nodes[2] = startNode(t, "n3", nodes[2].dir, nodes[2].addr)
			succeed(t, nodes[2].Ready(ctx))
			time.Sleep(2 * time.Second) // the dial backoff ends
		}
		nodes[2].stop(t)
		wantRefusal(t, s.Convert(ctx), "every node must be up")
		restart()
		succeed(t, s.createCA(ctx))
		wantRefusal(t, startNode(t, "n4", t.TempDir(), loopback.Any()).Join(ctx, nodes[0].addr), "being secured")
		for mode := cluster.TLSAccepted; mode < cluster.TLSRequired; mode++ {
			nodes[2].stop(t)
			wantRefusal(t, s.advance(ctx, mode), "node n3")
			restart()
			succeed(t, s.advance(ctx, mode))
		}
		succeed(t, nodes[2].Security().Convert(ctx))
		for _, n := range nodes {
			if saved := n.local.get().Trust; saved.Mode != cluster.TLSRequired || saved.CreatedSecure || n.endpoint.Plaintext() != 0 {
				t.Errorf("%s: got %+v and %d plaintext connections", n.Self(), saved, n.endpoint.Plaintext())
			}
		}
		succeed(t, notice.send(within(t, 10*time.Second), testNetwork))
	})
}

func TestSecureRestartAndRecovery(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		n1, n2, n3 := secureCluster3(t)
		for _, n := range []*testNode{n3, n2, n1} {
			n.stop(t)
		}
		time.Sleep(100 * 24 * time.Hour)
		ctx := within(t, 5*time.Minute)
		n1, n2 = startNode(t, "n1", n1.dir, n1.addr), startNode(t, "n2", n2.dir, n2.addr)
		succeed(t, n2.Ready(ctx))
		n1.stop(t)
		n2.stop(t)

		succeed(t, (&Recoverer{Self: "n2", Dir: n2.dir, Now: time.Now}).Run())
		n2 = startNode(t, "n2", n2.dir, n2.addr)
		if got := n2.keys.trust(); len(got.Nodes) != 1 || got.Mode != cluster.TLSRequired {
			t.Errorf("got %+v, want only n2 trusted", got)
		}
		succeed(t, n2.Ready(ctx))
		n2.enrollNew(t, "n1")

		e, err := peer.Listen(peer.Config{Self: "n3", Listen: n3.addr, Network: testNetwork})
		succeed(t, err)
		defer e.Close()
		excluded := Config{Self: "n3", Dir: n3.dir, Peer: e, PeerAddr: n3.addr, CacheBytes: 8 << 20}
		_, err = Start(excluded)
		wantRefusal(t, err, "was recovered")
		succeed(t, os.Remove(filepath.Join(n3.dir, keyFile)))
		_, err = Start(excluded)
		wantRefusal(t, err, keyFile)
	})
}

// A node that was down must learn the key of a leader that joined meanwhile.
func TestSecureUnknownLeader(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		ctx := within(t, 5*time.Minute)
		n1, n2, n3 := secureCluster3(t)
		n3.stop(t)
		eventually(t, "n3 is missed", func() bool { return !n1.health.view().Up["n3"] })
		n4 := n1.enrollNew(t, "n4")
		succeed(t, n1.RemoveNode(ctx, "n1"))
		eventually(t, "the leader revokes n1", func() bool { _, ok := n2.keys.trust().Node("n1"); return !ok })
		n1.stop(t)
		for leader0(t, []*testNode{n2, n4}) != n4 {
			succeed(t, ctx.Err())
			n2.stop(t)
			n2 = startNode(t, "n2", n2.dir, n2.addr)
		}
		succeed(t, startNode(t, "n3", n3.dir, n3.addr).Ready(within(t, time.Minute)))
	})
}

// A conversion at this point would commit a CA that no node can use.
func TestSecureAfterInterruptedInit(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, secure := range []bool{false, true} {
			ctx := within(t, 5*time.Minute)
			n := startNode(t, "n1", t.TempDir(), loopback.Any())
			id := n.local.get()
			id.Cluster, id.Founder, id.Level = newUUID(), true, cluster.NewestLevel
			if secure {
				succeed(t, n.membership.foundTrust(&id))
			}
			uuid, err := parseUUID(id.Cluster)
			succeed(t, errors.Join(err, n.membership.become(id)))
			n.stop(t)
			n = startNode(t, "n1", n.dir, n.addr)
			_, err = n.groups.propose0(ctx, &registry.InitCluster{UUID: uuid, Name: "test", Key: [32]byte{1}})
			succeed(t, err)
			_, err = n.groups.propose0(ctx, &registry.RaiseLevel{Level: id.Level})
			succeed(t, err)

			wantRefusal(t, n.Security().Convert(ctx), "cluster init")
			succeed(t, n.Init(ctx, "test", cluster.Class{Copies: 1}))
			succeed(t, n.Security().Convert(ctx))
			n.stop(t)
			if _, err := PeerSecurity(n.dir, "n1"); err != nil {
				t.Errorf("secure=%v: the node cannot restart: %v", secure, err)
			}
		}
	})
}
