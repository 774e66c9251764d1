package remotes

import (
	"context"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/objstore/s3"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/testutil/testcert"
)

// newPool returns a pool, and a function that stores the next version of a remote.
func newPool(t *testing.T) (*Pool, func(*registry.Remote)) {
	m, err := fsm.Open(fsm.Options{Dir: "state", FS: vfs.NewMem(), Core: registry.New()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	var index uint64
	apply := func(c fsm.Body) {
		index++
		if _, err := fsm.SplitResult(m.Apply([]cluster.Entry{{Index: index, Term: 1, Command: fsm.AppendCommand(nil, fsm.Envelope{}, c)}})[0]); err != nil {
			t.Fatal(err)
		}
	}
	apply(&registry.InitCluster{UUID: registry.UUID{1}, Name: "c"})
	p := NewPool(func() (registry.View, error) { return registry.View{Reader: m.Reader()}, nil }, slog.New(slog.DiscardHandler))
	t.Cleanup(p.Close)
	return p, func(r *registry.Remote) {
		r.Version++
		apply(&registry.PutRemote{Remote: *r})
	}
}

// TestCAExpires gives a remote a CA with ten days left. That must be a warning until the CA is replaced.
func TestCAExpires(t *testing.T) {
	p, put := newPool(t)
	ca := testcert.NewCA(t)
	old := ca.Issue(t, "old", func(c *x509.Certificate) { c.NotAfter = time.Now().AddDate(0, 0, 10) })
	r := registry.Remote{ID: 1, Name: "lake", Endpoint: "https://s3.invalid", Bucket: "bucket", CA: string(old.CertPEM)}
	put(&r)
	if got := p.Problems(); len(got) != 1 || got[0].Kind != problem.CertificateExpiring || !strings.Contains(got[0].Remedy, "set lake --ca") {
		t.Errorf("got the problems %+v", got)
	}
	r.CA = string(ca.CertPEM)
	put(&r)
	if got := p.Problems(); len(got) > 0 {
		t.Errorf("with a new CA, the problems are %+v", got)
	}
}

// TestThrottledTransferIsAProblem throttles the read of a job. Health must name the remote for as long as the read waits.
func TestThrottledTransferIsAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network memnet.Network
		l, err := network.Listen("127.0.0.1:1")
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTooManyRequests) })}
		go server.Serve(l)
		defer server.Close()
		p, put := newPool(t)
		p.Connect = func(r registry.Remote, observe func(objstore.Op, int64, error)) (Client, error) {
			return s3.New(s3.Config{Endpoint: r.Endpoint, Bucket: r.Bucket, Dial: network.Dial, Observe: observe})
		}
		put(&registry.Remote{ID: 1, Name: "lake", Endpoint: "http://127.0.0.1:1", Bucket: "bucket"})
		s, err := p.OpenForJob(1)
		if err != nil {
			t.Fatal(err)
		}
		result := make(chan error, 1)
		go func() {
			result <- s.Read(objstore.WithTransfer(t.Context(), objstore.WaitForThrottling), "k", "", 0, make([]byte, 1))
		}()
		for _, pause := range []time.Duration{3 * time.Second, 2 * requestFaultAge} {
			time.Sleep(pause)
			if text := p.Problem(1); !strings.Contains(text, "throttling") || len(result) > 0 {
				t.Errorf("after %v: got the problem %q, or the read has ended", pause, text)
			}
		}
		<-result
	})
}

func TestStoreFollowsSettings(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Authorization"), "Credential=new-key/") {
			w.WriteHeader(http.StatusForbidden)
		}
		io.WriteString(w, "<ListBucketResult><Name>bucket</Name></ListBucketResult>")
	}))
	defer server.Close()
	p, put := newPool(t)
	r := registry.Remote{ID: 1, Name: "lake", Endpoint: server.URL, Bucket: "bucket", Keys: registry.RemoteKeys{Access: "old-key", Secret: "secret"}, Rate: 1}
	put(&r)
	reader, _ := p.Open(1)
	job, _ := p.OpenForJob(1)
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour) // the rate allows one request in that time
	defer cancel()
	list := func(s objstore.Store, want error, problem string) {
		t.Helper()
		_, err := s.List(ctx, "", objstore.Position{}, 1)
		if got := strings.Join(p.Problems().Texts(), ""); !errors.Is(err, want) || !strings.HasPrefix(got, problem) || problem == "" && got != "" {
			t.Errorf("got %v and %q, want %v and %q", err, got, want, problem)
		}
	}
	list(reader, objstore.ErrDenied, "remote lake: list requests fail: request refused: AccessDenied")
	r.Keys.Access = "new-key"
	put(&r)
	list(job, nil, "")
	list(job, cluster.EAGAIN, "")
	if _, err := objstore.PutBytes(ctx, job, "k", []byte{1}); !errors.Is(err, cluster.EAGAIN) {
		t.Errorf("a put beyond the rate: %v", err)
	}
	list(reader, nil, "")
	r.Removed = true
	put(&r)
	list(reader, objstore.ErrDenied, "remote lake: request refused: remote lake was removed")
	if got := p.Counters(1)[objstore.OpList]; got != (Counters{Requests: 3, Errors: 1}) {
		t.Errorf("counted %+v", got)
	}
}

func TestResolve(t *testing.T) {
	p, put := newPool(t)
	put(&registry.Remote{ID: 1, Name: "sub", Bucket: "b", Prefix: "x/"})
	put(&registry.Remote{ID: 2, Name: "all", Bucket: "b"})
	put(&registry.Remote{ID: 3, Name: "far", Bucket: "b", Prefix: "y/", Endpoint: "other"})
	for location, want := range map[string]string{
		"s3://b": "all:", "s3://b/x": "sub:", "s3://b/xx/": "all:xx/", "s3://b/x/a%20b": "sub:a%20b/", "far:": "far:", "far:/a": "far:a/",
		"s3://b/y": "", "s3://c": "", "s3://b/x/../z": "", "sub:..": "", "gs://b": "", "b/x": "", "missing:a": "",
	} {
		if r, prefix, err := p.Resolve(location); (err != nil) != (want == "") || err == nil && r.Name+":"+prefix != want {
			t.Errorf("%s: got %s:%s, %v, want %q", location, r.Name, prefix, err, want)
		}
	}
}

func TestTracker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := newTracker(nil)
		observe := func(op objstore.Op, err error, want bool) {
			t.Helper()
			tr.observe(op, 0, err)
			if text, _ := tr.problem(); (text != "") != want {
				t.Fatalf("after %s with %v, the problem is %q", op, err, text)
			}
		}
		for i := 1; i <= failureThreshold; i++ {
			observe(objstore.OpRead, objstore.ErrUnavailable, i == failureThreshold)
		}
		observe(objstore.OpList, nil, true)
		observe(objstore.OpList, objstore.ErrUnavailable, true)
		observe(objstore.OpList, nil, false)
		observe(objstore.OpStat, objstore.ErrNotFound, false)
		tr.reportData(objstore.ErrChanged)
		observe(objstore.OpRead, nil, true)
		time.Sleep(dataFaultAge)
		observe(objstore.OpRead, nil, false)
	})
}

// A reader waits for as long as its object is unavailable, however well the others can be read.
func TestFailingObjectIsAProblemAmongGoodOnes(t *testing.T) {
	p, put := newPool(t)
	bucket := objtest.New()
	bucket.Set("good", []byte{1})
	bucket.Set("bad", []byte{1})
	p.Connect = func(registry.Remote, func(objstore.Op, int64, error)) (Client, error) { return fakeClient{bucket}, nil }
	put(&registry.Remote{ID: 1, Name: "lake"})
	s, _ := p.Open(1)
	for _, fault := range []error{objstore.ErrUnavailable, nil, objstore.ErrDenied, nil} {
		bucket.SetFault(func(r objtest.Request) error { return map[string]error{"bad": fault}[r.Key] })
		for range failureThreshold {
			if err := errors.Join(s.Read(t.Context(), "bad", "", 0, []byte{0}), s.Read(t.Context(), "good", "", 0, []byte{0})); !errors.Is(err, fault) {
				t.Fatalf("got %v, want %v", err, fault)
			}
		}
		if text := p.Problem(1); (text != "") != (fault != nil) {
			t.Errorf("with the fault %v, the problem is %q", fault, text)
		}
	}
}

type fakeClient struct{ *objtest.Fake }

func (fakeClient) Close() {}

func TestCheckFindsWrongBytes(t *testing.T) {
	s := objtest.New()
	s.SetFault(func(r objtest.Request) error { return map[objstore.Op]error{objstore.OpRead: objtest.ErrCorrupt}[r.Op] })
	if steps, _ := Check(t.Context(), s, true); len(steps) != 4 || steps[2].Error == "" || len(s.Keys()) > 0 {
		t.Errorf("got %+v, and left %q", steps, s.Keys())
	}
}

func TestCheckNamesVersioning(t *testing.T) {
	s := objtest.New()
	wantNotices := func(n int, last string) {
		t.Helper()
		steps, notices := Check(t.Context(), s, true)
		if len(notices) != n || n > 0 && !strings.Contains(notices[n-1], last) || steps[3].Error != "" {
			t.Errorf("got %+v and %q, want %d notices, the last with %q", steps, notices, n, last)
		}
	}
	wantNotices(0, "")
	s.EnableVersioning()
	wantNotices(1, "versioned")
	s.SetFault(func(r objtest.Request) error {
		return map[objstore.Op]error{objstore.OpDelete: objstore.ErrRetained}[r.Op]
	})
	wantNotices(2, "not freed")
}
