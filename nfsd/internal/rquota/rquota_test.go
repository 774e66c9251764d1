package rquota

import (
	"net/netip"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/nfsd/internal/fence"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/memfs"
)

const limit = 1 << 45

// quotaFS has quotas for user 7, group 8 and the home of user 6.
type quotaFS struct{ vfs.FS }

func (quotaFS) OwnerQuota(_ *vfs.Request, _ vfs.File, id uint32, group bool) (q vfs.Quota, _ error) {
	if id == 7 && !group || id == 8 && group {
		q.Set, q.Hard.Bytes = true, limit
	}
	return q, nil
}

// HomeQuota also gives user 7 a home, with another limit.
func (quotaFS) HomeQuota(_ *vfs.Request, _ vfs.File, _ string, uid uint32) (q vfs.Quota, _ error) {
	q.Hard.Bytes, q.Set = map[uint32]uint64{6: limit, 7: 1024}[uid]
	return q, nil
}

// newServer serves two volumes, and exports the first by a rule.
func newServer(t testing.TB, text string) *oncrpc.Server {
	fs := quotaFS{memfs.New(memfs.Options{Volumes: []string{"a", "b"}})}
	root, _, _ := fs.Lookup(vfs.NewRequest(t.Context(), vfs.Cred{}), vfs.Root, "a")
	rule, err := exports.ParseRule(text)
	if err != nil {
		t.Fatal(err)
	}
	table := &exports.Table{Exports: []exports.Export{{Path: "/a", Dir: exports.Dir(root), Rules: []exports.Rule{rule}}}}
	service := exports.NewService(exports.Config{Table: func() *exports.Table { return table }})
	id := &shared.Identity{FS: fs, Guard: guard.New(fs, service, [32]byte{}), Flavors: []exports.Flavor{exports.Sys}, Gate: new(fence.Gate)}
	id.Valid = func() bool { return true }
	id.Gate.Init()
	rpc := oncrpc.NewServer(oncrpc.Config{Programs: []oncrpc.Program{New(id)}})
	t.Cleanup(rpc.Close)
	return rpc
}

// FuzzCall sends any arguments as user 9, who has no quota and may read no other. No reply may exceed its request.
func FuzzCall(f *testing.F) {
	f.Add(uint32(1), uint32(procGetQuota), []byte("\x00\x00\x00\x02/a\x00\x00\x00\x00\x00\x07"))
	f.Add(uint32(2), uint32(procGetActiveQuota), []byte("\x00\x00\x00\x04/a/b\x00\x00\x00\x01\x00\x00\x00\x08"))
	rpc, peer := newServer(f, "*"), netip.MustParseAddrPort("127.0.0.1:40000")
	f.Fuzz(func(t *testing.T, version, procedure uint32, args []byte) {
		call := oncrpc.Request{
			Program: program, Version: version, Procedure: procedure,
			Cred: oncrpc.Cred{Flavor: oncrpc.AuthSysF, Sys: &oncrpc.AuthSys{UID: 9, GID: 9}},
		}
		request := append(call.Marshal(), args...)
		reply := rpc.ServeDatagram(request, peer, peer)
		if len(reply) > len(request) {
			t.Errorf("got %d bytes for %d", len(reply), len(request))
		}
		if _, d, err := oncrpc.ParseReply(reply); err == nil && procedure != procNull && d.Uint32() == statusOK {
			t.Error("got the quota of another user or group")
		}
	})
}

func TestGetQuota(t *testing.T) {
	own, peer := query{"/a", typeUser, 7}, netip.MustParseAddrPort("127.0.0.1:40000")
	for _, x := range []struct {
		rule         string
		version, uid uint32
		query        query
		want         uint32
	}{
		{"*", 1, 7, own, statusOK},
		{"*(secure)", 2, 7, query{"/a/dir", typeGroup, 8}, statusOK},
		{"*", 2, 7, query{"/a", typeGroup, 7}, statusPerm},
		{"*", 2, 9, own, statusPerm},
		{"*", 2, 9, query{"/a", typeUser, 9}, statusNoQuota},
		{"*", 2, 6, query{"/a/home", typeUser, 6}, statusOK},
		{"*", 2, 9, query{"/a/home", typeUser, 6}, statusPerm},
		{"*(no_root_squash)", 2, 0, query{"/a", typeGroup, 6}, statusNoQuota},
		{"127.0.0.2", 2, 6, query{"/a/home", typeUser, 6}, statusNoQuota},
		{"*(root_squash)", 2, 0, own, statusPerm},
		{"*(no_root_squash)", 2, 0, own, statusOK},
		{"*", 2, 7, query{"/b", typeUser, 7}, statusNoQuota},
		{"*", 2, 7, query{"/", typeUser, 7}, statusNoQuota},
		{"127.0.0.2", 2, 7, own, statusNoQuota},
		{"*(secure,sec=krb5)", 2, 7, own, statusNoQuota},
		{"*(xprtsec=mtls)", 2, 7, own, statusNoQuota},
	} {
		rpc := newServer(t, x.rule)
		call := oncrpc.Request{
			Program: program, Version: x.version, Procedure: procGetQuota,
			Cred: oncrpc.Cred{Flavor: oncrpc.AuthSysF, Sys: &oncrpc.AuthSys{UID: x.uid, GID: 8}},
			Encode: func(e *xdr.Encoder) {
				if e.String(x.query.path); x.version == 2 {
					e.Uint32(x.query.kind)
				}
				e.Uint32(x.query.id)
			},
		}
		request := call.Marshal()
		reply := rpc.ServeDatagram(request, peer, peer)
		_, d, err := oncrpc.ParseReply(reply)
		if err != nil || len(reply) > len(request) {
			t.Fatalf("%+v: got %v, and %d bytes for %d", x, err, len(reply), len(request))
		}
		status, block, _, hard := d.Uint32(), d.Uint32(), d.Bool(), d.Uint32()
		if status != x.want || status == statusOK && uint64(block)*uint64(hard) != limit {
			t.Errorf("%+v: got status %d, %d blocks of %d bytes", x, status, hard, block)
		}
	}
}

// TestGraceLeft checks that only a quota without a grace period reports 0 seconds.
func TestGraceLeft(t *testing.T) {
	const now = cluster.Time(1000 * time.Hour)
	q := vfs.Quota{}.At(now)
	for end, want := range map[cluster.Time]int32{0: 0, 1: -1, now: -1, now + 1: 1, now + cluster.Time(time.Hour): 3600} {
		if got := int32(graceLeft(&q, end)); got != want {
			t.Errorf("%v before the end: got %d, want %d", q.Until(end), got, want)
		}
	}
}
