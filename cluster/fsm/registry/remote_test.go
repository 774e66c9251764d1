package registry

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestRemoteAccess checks the encoding of a remote with a proxy and renewed credentials, and that its record keeps them.
func TestRemoteAccess(t *testing.T) {
	x := open(t)
	r := Remote{ID: 1, Version: 1, Name: "lake", Endpoint: "https://s3.example.com", Bucket: "b", Access: RemoteAccess{
		Proxy: "http://proxy:3128", ProxyLoginFile: "/s/proxy", CredentialsFile: "/s/keys", Profile: "p",
		TokenService: "https://sts.example.com", Role: "arn", IdentityFile: "/s/identity",
	}}
	if _, err := x.do(&InitCluster{UUID: uuid(1), Name: "c"}); err != nil {
		t.Fatal(err)
	}
	if _, err := x.do(&PutRemote{r}); err != nil {
		t.Fatal(err)
	}
	v := View{x.m.Reader()}
	if stored, _ := v.Remote(1); stored != r {
		t.Errorf("got %+v, want %+v", stored, r)
	}
	record, _ := v.Get(nil, remoteKey(1))
	got := fmt.Sprintf("command %d %x\nrecord %x %x\n", KindPutRemote, (&PutRemote{r}).AppendTo(nil), remoteKey(1), record)
	if want, err := os.ReadFile("../../../testdata/golden/v9/remote-access.txt"); err != nil || got != string(want) {
		t.Errorf("the encoding changed (%v): got\n%swant\n%s", err, got, want)
	}
}

func TestPutRemote(t *testing.T) {
	x := open(t)
	v := View{x.m.Reader()}
	if _, err := x.do(&InitCluster{UUID: uuid(1), Name: "c"}); err != nil {
		t.Fatal(err)
	}
	first := Remote{
		ID: 1, Version: 1, Name: "lake", Endpoint: "https://s3.example.com", Region: "r", Bucket: "b", Prefix: "p/",
		Keys: RemoteKeys{"access", "hidden", "token"}, CA: "ca", VirtualHost: true, Rate: 300,
	}
	put := func(want error, change func(*Remote)) {
		t.Helper()
		r := first
		change(&r)
		_, err := x.do(&PutRemote{r})
		if got, _ := v.Remote(r.ID); !errors.Is(err, want) || (got == r) != (want == nil) {
			t.Fatalf("%+v: got %v and %+v, want %v", r, err, got, want)
		}
	}
	put(nil, func(*Remote) {})
	put(nil, func(*Remote) {})
	record, _ := v.Get(nil, remoteKey(1))
	got := fmt.Sprintf("command %d %x\nrecord %x %x\n", KindPutRemote, (&PutRemote{first}).AppendTo(nil), remoteKey(1), record)
	if want, err := os.ReadFile("../../../testdata/golden/v5/remote.txt"); err != nil || got != string(want) {
		t.Errorf("the encoding changed (%v): got\n%swant\n%s", err, got, want)
	}
	put(cluster.ECONFLICT, func(r *Remote) { r.Name = "other" })
	put(cluster.EEXIST, func(r *Remote) { r.ID = 2 })
	put(cluster.EINVAL, func(r *Remote) { r.Version, r.Prefix = 2, "q/" })
	put(nil, func(r *Remote) { r.Version, r.Removed = 2, true })
	put(cluster.EINVAL, func(r *Remote) { r.Version, r.Bucket = 3, "c" })
	put(nil, func(r *Remote) { r.ID = 2 })
	if text := fmt.Sprintf("%v %+[1]v %#[1]v", PutRemote{first}); strings.Contains(text, "hidden") {
		t.Errorf("the secret is printed: %s", text)
	}
}
