package member

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/tools/loopback"
)

const testKeyID cluster.KeyID = 7

var (
	testKey = []byte("GvP0x7sLq2Zk9TbWm4Yd8RcHn1Fj6AeU")
	// testCredentials repeat nothing, so that compression cannot hide them.
	testCredentials = registry.RemoteKeys{Access: "Qw3Er5Ty7Ui9Op1A", Secret: "Zx8Cv6Bn4Mk2Jh0GfDsLpOiUyTrEwQa1"}
)

func testRemote(version uint64, credentials registry.RemoteKeys) registry.Remote {
	return registry.Remote{ID: 1, Version: version, Name: "lake", Bucket: "b", Keys: credentials}
}

func (n *testNode) addSecrets(t *testing.T) {
	t.Helper()
	ctx := within(t, time.Minute)
	succeed(t, errors.Join(n.PutRemote(ctx, testRemote(1, testCredentials)), n.Secrets().AddKey(ctx, "vault", testKeyID, testKey)))
}

func hasSecrets(r *SecretReader) bool {
	credentials, _ := r.Credentials(1)
	key, _ := r.Key(testKeyID)
	return credentials == testCredentials && bytes.Equal(key, testKey)
}

// awaitSecrets waits until the nodes can decrypt the secrets with the keys on their disks.
func awaitSecrets(t *testing.T, nodes ...*testNode) {
	t.Helper()
	for _, n := range nodes {
		eventually(t, "the secrets on "+string(n.Self()), func() bool { return hasSecrets(NewSecretReader(n.Registry, n.dir)) })
	}
}

func (n *testNode) restarted(t *testing.T, name cluster.NodeID) *testNode {
	t.Helper()
	n.stop(t)
	return startNode(t, name, n.dir, n.addr)
}

func (n *testNode) holders() (ids []cluster.NodeID) {
	r, _ := n.Registry()
	for _, h := range r.Secrets().Holders {
		ids = append(ids, h.Node)
	}
	return ids
}

// filesWith returns the files below a directory that contain text.
func filesWith(t *testing.T, dir, text string) (found []string) {
	t.Helper()
	succeed(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return nil // a compaction may have deleted it
		}
		if data, _ := os.ReadFile(path); bytes.Contains(data, []byte(text)) {
			found = append(found, path)
		}
		return nil
	}))
	return found
}

func TestSecretsFollowTheMembers(t *testing.T) {
	simulate(t, func(t *testing.T) {
		ctx := within(t, 10*time.Minute)
		nodes := votingCluster(t, 3, oneCopy)
		n1, n2, n3 := nodes[0], nodes[1], nodes[2]
		n3.stop(t)
		n1.addSecrets(t)
		wantRefusal(t, n1.Secrets().AddKey(ctx, "vault", testKeyID+1, testKey), "another key")
		// A command that started from the same version must not pass for a repetition.
		if err := n2.PutRemote(ctx, testRemote(1, registry.RemoteKeys{Access: "a", Secret: "b"})); !errors.Is(err, cluster.ECONFLICT) {
			t.Errorf("got %v, want a conflict", err)
		}

		phase(t, "a node was down", func(t *testing.T) {
			n3 = n3.restarted(t, "n3")
			awaitSecrets(t, n1, n2, n3)
		})
		phase(t, "a node has lost its key", func(t *testing.T) {
			succeed(t, os.Remove(filepath.Join(n2.dir, keyFile)))
			n2 = n2.restarted(t, "n2")
			awaitSecrets(t, n2)
		})
		phase(t, "a node is replaced", func(t *testing.T) {
			old := n3.dir
			n3.stop(t)
			eventually(t, "n3 is down", func() bool {
				r, _ := n1.Registry()
				node, _ := r.Node("n3")
				return node.State == registry.NodeDown
			})
			n3 = startNode(t, "n3", t.TempDir(), loopback.Any())
			eventually(t, "the replacement", func() bool { return n3.Replace(ctx, n1.addr, "") == nil })
			if awaitSecrets(t, n3); hasSecrets(NewSecretReader(n3.Registry, old)) {
				t.Error("the key of the replaced node decrypts the current secrets")
			}
		})
		phase(t, "the cluster is recovered", func(t *testing.T) {
			for _, n := range []*testNode{n3, n1, n2} {
				n.stop(t)
				if found := slices.Concat(filesWith(t, n.dir, testCredentials.Secret), filesWith(t, n.dir, string(testKey))); len(found) > 0 {
					t.Errorf("%q hold a secret in clear", found)
				}
			}
			succeed(t, (&Recoverer{Self: "n3", Dir: n3.dir, Now: time.Now}).Run())
			n3 = n3.restarted(t, "n3")
			eventually(t, "the others are no holders", func() bool { return slices.Equal(n3.holders(), []cluster.NodeID{"n3"}) })
			awaitSecrets(t, n3)
		})
		phase(t, "the only key is missing for a while", func(t *testing.T) {
			path := filepath.Join(n3.dir, keyFile)
			succeed(t, os.Rename(path, path+".away"))
			n3 = n3.restarted(t, "n3")
			eventually(t, "a problem", func() bool { return n3.Secrets().Problems().Has(problem.SecretsUnreadable) })
			succeed(t, os.Rename(path+".away", path))
			awaitSecrets(t, n3)
			eventually(t, "no problem", func() bool { return len(n3.Secrets().Problems()) == 0 })
		})
		phase(t, "the only key is lost", func(t *testing.T) {
			succeed(t, os.Remove(filepath.Join(n3.dir, keyFile)))
			n3 = n3.restarted(t, "n3")
			succeed(t, errors.Join(n3.Ready(ctx), n3.Secrets().AddKey(ctx, "vault", testKeyID, testKey)))
			if _, err := n3.Secrets().Credentials(1); !errors.Is(err, cluster.ENOENT) || !n3.Secrets().Problems().Has(problem.SecretLost) {
				t.Errorf("got %v and %v, want lost credentials", err, n3.Secrets().Problems())
			}
			succeed(t, n3.PutRemote(ctx, testRemote(2, testCredentials)))
			awaitSecrets(t, n3)
		})
	})
}

func TestSecretsOutliveTheFounder(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n1, ctx := startCluster(t, 1, oneCopy)[0], within(t, time.Minute)
		n1.addSecrets(t)
		n2 := startNode(t, "n2", t.TempDir(), loopback.Any())
		if succeed(t, n2.Join(ctx, n1.addr)); !hasSecrets(n2.Secrets().SecretReader) {
			t.Error("the node has joined without the secrets")
		}
		succeed(t, n2.RemoveNode(ctx, "n1"))
		eventually(t, "n2 is the only holder", func() bool { return slices.Equal(n2.holders(), []cluster.NodeID{"n2"}) })
		awaitSecrets(t, n2)
	})
}

func TestSecretsNeedAMajorityOfHolders(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, oneCopy)
		for _, n := range nodes[1:] {
			succeed(t, os.Mkdir(filepath.Join(n.dir, keyFile), 0o700)) // the node cannot create its key
		}
		wantRefusal(t, nodes[0].Secrets().AddKey(within(t, time.Minute), "vault", testKeyID, testKey), "too few nodes")
	})
}

// keepInClear stores remotes as a release before feature level 6 did. The nodes cannot create their
// keys, and so cannot encrypt the credentials, until upgrade is called.
func keepInClear(t *testing.T, nodes ...*testNode) (put func(registry.Remote), upgrade func()) {
	for _, n := range nodes {
		succeed(t, os.Mkdir(filepath.Join(n.dir, keyFile), 0o700))
	}
	put = func(r registry.Remote) {
		_, err := nodes[0].groups.propose0(within(t, time.Minute), &registry.PutRemote{Remote: r})
		succeed(t, err)
	}
	return put, func() {
		for _, n := range nodes {
			succeed(t, os.Remove(filepath.Join(n.dir, keyFile)))
		}
	}
}

// Credentials from level 5, also earlier ones, leave the files of all nodes, including one that is down at first.
func TestCredentialsAreSealedAfterAnUpgrade(t *testing.T) {
	simulate(t, func(t *testing.T) {
		ctx := within(t, 10*time.Minute)
		nodes := votingCluster(t, 3, oneCopy)
		put, upgrade := keepInClear(t, nodes...)
		earlier := registry.RemoteKeys{Access: "a", Secret: rand.Text()}
		for i, credentials := range []registry.RemoteKeys{earlier, testCredentials} {
			put(testRemote(uint64(i+1), credentials))
			for _, n := range nodes {
				_, err := n.RegistryAt(ctx)
				zero, _ := n.groups.group0()
				succeed(t, errors.Join(err, zero.group.Snapshot()))
			}
		}
		exposed := func(n *testNode) []string {
			dir := n.groupDir(cluster.ClusterGroup)
			return slices.Concat(filesWith(t, dir, earlier.Secret), filesWith(t, dir, testCredentials.Secret))
		}
		if found := exposed(nodes[2]); !slices.ContainsFunc(found, func(name string) bool { return filepath.Ext(name) == ".sst" }) {
			t.Fatalf("only %q hold credentials at level 5, want the state among them", found)
		}
		upgrade()
		nodes[2].stop(t)
		succeed(t, nodes[0].Secrets().AddKey(ctx, "vault", testKeyID, testKey))
		awaitSecrets(t, nodes[:2]...)
		nodes[2] = nodes[2].restarted(t, "n3")
		joiner := startNode(t, "n4", t.TempDir(), loopback.Any())
		succeed(t, joiner.Join(ctx, nodes[0].addr))
		for _, n := range append(nodes, joiner) {
			awaitSecrets(t, n)
			eventually(t, "the erasure", func() bool { return n.local.get().Erased > 0 })
			time.Sleep(time.Second) // Pebble deletes files in the background
			if found := exposed(n); len(found) > 0 {
				t.Errorf("%q still hold credentials", found)
			}
		}
		awaitSecrets(t, nodes[0].restarted(t, "n1"))
	})
}

// A removed remote can have the name of a current one, and its credentials are still in the log.
func TestUpgradeWithRemovedRemote(t *testing.T) {
	removed := testRemote(2, registry.RemoteKeys{})
	removed.Removed = true
	for name, current := range map[string]registry.RemoteKeys{"anonymous": {}, "credentials": {Access: "a", Secret: "b"}} {
		t.Run(name, simulated(func(t *testing.T) {
			n := startCluster(t, 1, oneCopy)[0]
			put, upgrade := keepInClear(t, n)
			for _, r := range []registry.Remote{testRemote(1, testCredentials), removed, {ID: 2, Version: 1, Name: "lake", Bucket: "other", Keys: current}} {
				put(r)
			}
			// Health reports the credentials for as long as the node cannot create its key.
			if name == "credentials" {
				if time.Sleep(exposedAfter + 5*time.Second); !n.Secrets().Problems().Has(problem.Security) {
					t.Error("health does not report the credentials in clear")
				}
			}
			upgrade()
			eventually(t, "the erasure", func() bool { return n.local.get().Erased > 0 && len(n.Secrets().Problems()) == 0 })
			r, _ := n.Registry()
			if got, _ := n.Secrets().Credentials(2); got != current || slices.ContainsFunc(r.Remotes(), inClear) {
				t.Error("the credentials were not encrypted")
			}
		}))
	}
}

func TestRemoveKey(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n, ctx := startCluster(t, 1, oneCopy)[0], within(t, time.Minute)
		n.addSecrets(t)
		version := uint64(1)
		use := func(id cluster.KeyID) func() error {
			return func() error {
				version++
				r := testRemote(version, testCredentials)
				r.KeyID = id
				return n.PutRemote(ctx, r)
			}
		}
		// The remote gets the key during the search, and then gives it up during the search.
		wantRefusal(t, n.Secrets().RemoveKey(ctx, testKeyID, use(testKeyID)), "remote lake")
		wantRefusal(t, n.Secrets().RemoveKey(ctx, testKeyID, use(0)), "remote lake")
		succeed(t, use(0)())
		// A remote has the key for a part of the search, and a backup job begins to use it.
		briefly := func() error { return errors.Join(use(testKeyID)(), use(0)()) }
		retain := func() error { return n.Secrets().RetainKey(ctx, testKeyID) }
		wantRefusal(t, n.Secrets().RemoveKey(ctx, testKeyID, briefly), "changed during the check")
		wantRefusal(t, n.Secrets().RemoveKey(ctx, testKeyID, retain), "changed during the check")
		wantRefusal(t, n.Secrets().RemoveKey(ctx, testKeyID, func() error { return errors.New("in use") }), "in use")
		awaitSecrets(t, n)
		succeed(t, n.Secrets().RemoveKey(ctx, testKeyID, func() error { return nil }))
		if _, err := n.Secrets().Key(testKeyID); !errors.Is(err, cluster.ENOENT) {
			t.Errorf("got %v, want no key", err)
		}
		wantRefusal(t, retain(), "was removed")
	})
}

// The node has switched to its next key, while the secrets are still encrypted for the old one.
func TestGoldenSecrets(t *testing.T) {
	const dir = "../../testdata/golden/v6/secrets"
	command, err := os.ReadFile(dir + "/command")
	succeed(t, err)
	m, err := fsm.Open(fsm.Options{Dir: "state", FS: vfs.NewMem(), Core: registry.New()})
	succeed(t, err)
	defer m.Close()
	found := fsm.AppendCommand(nil, fsm.Envelope{}, &registry.InitCluster{UUID: registry.UUID{1}, Name: "c"})
	m.Apply([]cluster.Entry{{Index: 1, Term: 1, Command: found}, {Index: 2, Term: 1, Command: command}})
	if !hasSecrets(NewSecretReader(func() (registry.View, error) { return registry.View{Reader: m.Reader()}, nil }, dir)) {
		t.Error("the golden secrets do not decrypt")
	}
	id, err := readIdentity(dir, "n1")
	if _, unusable := PeerSecurity(dir, "n1"); err != nil || unusable != nil || id.Trust.Rotation != cluster.RotationSwitched || id.Trust.Nodes[0].OtherKey == nil {
		t.Errorf("got %+v, %v, %v", id.Trust, err, unusable)
	}
}
