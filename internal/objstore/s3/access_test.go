package s3

import (
	"context"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"html"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

// A site has a bucket, a token service and a node's files, in memory and on a fake clock.
type site struct {
	t     *testing.T
	store *Store
	files sync.Map // string by path

	mu      sync.Mutex
	service http.HandlerFunc // replaces the token service unless it is nil
	bucket  http.HandlerFunc // replaces the bucket unless it is nil
	issued  int
	asked   string          // the last request to the token service
	used    string          // the header Authorization of the last request to the bucket
	revoked map[string]bool // by access key
}

const bucketAddr, serviceAddr = "127.0.0.1:1", "127.0.0.1:2"

func withSite(t *testing.T, c Config, test func(*site)) {
	synctest.Test(t, func(t *testing.T) {
		x := &site{t: t, revoked: map[string]bool{}}
		var network memnet.Network
		for addr, h := range map[string]http.HandlerFunc{bucketAddr: x.serveBucket, serviceAddr: x.serveTokens} {
			l, err := network.Listen(addr)
			if err != nil {
				t.Fatal(err)
			}
			server := &http.Server{Handler: h}
			go server.Serve(l)
			defer server.Close()
		}
		c.Endpoint, c.Bucket, c.Dial = "http://"+bucketAddr, "bucket", network.Dial
		c.ReadFile = func(path string) ([]byte, error) {
			if text, ok := x.files.Load(path); ok {
				return []byte(text.(string)), nil
			}
			return nil, fs.ErrNotExist
		}
		var err error
		if x.store, err = New(c); err != nil {
			t.Fatal(err)
		}
		defer x.store.Close()
		test(x)
	})
}

func (x *site) change(edit func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	edit()
}

func (x *site) serveBucket(w http.ResponseWriter, r *http.Request) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.used = r.Header.Get("Authorization")
	_, credential, signed := strings.Cut(x.used, "Credential=")
	access, _, _ := strings.Cut(credential, "/")
	if !signed {
		x.t.Error("the bucket got an anonymous request")
	}
	if x.bucket != nil {
		x.bucket(w, r)
		return
	}
	if x.revoked[access] {
		respond(403, "<Error><Code>InvalidAccessKeyId</Code><Message>no "+access+"</Message></Error>")(w, r)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func (x *site) serveTokens(w http.ResponseWriter, r *http.Request) {
	x.mu.Lock()
	defer x.mu.Unlock()
	r.ParseForm()
	x.asked = r.Form.Encode() + " " + r.Header.Get("Authorization")
	if x.service != nil {
		x.service(w, r)
		return
	}
	x.issued++
	fmt.Fprintf(w, `<%[1]sResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><%[1]sResult><Credentials><AccessKeyId>temporary%d</AccessKeyId>`+
		`<SecretAccessKey>hidden</SecretAccessKey><SessionToken>session</SessionToken><Expiration>%s</Expiration></Credentials></%[1]sResult></%[1]sResponse>`,
		r.Form.Get("Action"), x.issued, time.Now().Add(time.Hour).UTC().Format(time.RFC3339))
}

// wantKey makes a request, which must succeed with an access key.
func (x *site) wantKey(access string) {
	x.t.Helper()
	if err := x.store.Delete(x.t.Context(), "k"); err != nil {
		x.t.Fatal(err)
	}
	synctest.Wait() // for a renewal in the background
	x.mu.Lock()
	defer x.mu.Unlock()
	if !strings.Contains(x.used, "Credential="+access+"/") {
		x.t.Fatalf("the request has %q, want the key %s", x.used, access)
	}
}

// wantError makes a request, which must fail without showing a secret.
func (x *site) wantError(kind error, text, secret string) {
	x.t.Helper()
	err := x.store.Delete(x.t.Context(), "k")
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), secret) {
		x.t.Fatalf("got %v, want %v with %q and without %q", err, kind, text, secret)
	}
}

// TestKeysFromFile rotates the keys in a file. No request may fail while the file has good keys, even if the
// old ones are revoked at once. Without the file, requests must wait, and must not be anonymous.
func TestKeysFromFile(t *testing.T) {
	withSite(t, Config{CredentialsFile: "/keys"}, func(x *site) {
		write := func(access string) {
			x.files.Store("/keys", "aws_access_key_id="+access+"\naws_secret_access_key=hidden")
		}
		x.wantError(objstore.ErrUnavailable, "failed to renew the credentials", "hidden")
		write("first")
		x.wantKey("first")
		write("second")
		time.Sleep(fileLifetime)
		x.wantKey("second")
		write("third")
		x.change(func() { x.revoked["second"] = true })
		x.wantKey("third")
		x.change(func() { x.revoked["third"] = true })
		x.wantError(objstore.ErrUnavailable, "InvalidAccessKeyId", "third")
		x.files.Store("/keys", "hidden")
		time.Sleep(fileLifetime)
		x.wantError(objstore.ErrUnavailable, "/keys: line 1", "hidden")
	})
}

// TestLateRenewal has the bucket refuse a remote's keys. If those are renewed, and the bucket calls them expired or unknown,
// requests must wait for new keys. Every other refusal must last. As with AWS, the response to HEAD does not name its cause.
func TestLateRenewal(t *testing.T) {
	fixed := Config{AccessKey: "first", SecretKey: "hidden"}
	fromFile := Config{CredentialsFile: "/keys"}
	fromService := Config{AccessKey: "first", SecretKey: "hidden", TokenService: "http://" + serviceAddr}
	for _, c := range []struct {
		config Config
		status int
		code   string
		want   error
	}{
		{fromFile, 400, "ExpiredToken", objstore.ErrUnavailable},
		{fromFile, 403, "InvalidAccessKeyId", objstore.ErrUnavailable},
		{fromService, 403, "InvalidTokenId", objstore.ErrUnavailable},
		{fromFile, 403, "AccessDenied", objstore.ErrDenied},
		{fromService, 403, "AccessDenied", objstore.ErrDenied},
		{fixed, 400, "ExpiredToken", objstore.ErrDenied},
	} {
		withSite(t, c.config, func(x *site) {
			x.files.Store("/keys", "aws_access_key_id=first\naws_secret_access_key=hidden")
			x.change(func() { x.bucket = respond(c.status, "<Error><Code>"+c.code+"</Code></Error>", "X-Amz-Request-Id: 1") })
			if err := x.store.Read(x.t.Context(), "k", "", 0, make([]byte, 1)); !errors.Is(err, c.want) {
				x.t.Errorf("%s with %+v: Read got %v, want %v", c.code, c.config.Access, err, c.want)
			}
			if _, err := x.store.Stat(x.t.Context(), "k"); !errors.Is(err, c.want) {
				x.t.Errorf("%s with %+v: Stat got %v, want %v", c.code, c.config.Access, err, c.want)
			}
		})
	}
}

// TestTokenService checks both kinds of exchange. The store must renew its keys early, use them while the
// service fails, follow no redirect, and never send the bucket the keys that are meant for the service.
func TestTokenService(t *testing.T) {
	const service, secret = "http://" + serviceAddr, "long-lived"
	for request, c := range map[string]Config{
		"Credential=" + secret + "/": {AccessKey: secret, SecretKey: "hidden", Access: Access{TokenService: service, Role: "r1"}},
		"Credential=" + secret:       {Access: Access{TokenService: service, Role: "r1", CredentialsFile: "/keys"}},
		"WebIdentityToken=" + secret: {Access: Access{TokenService: service, Role: "r1", IdentityFile: "/identity"}},
	} {
		withSite(t, c, func(x *site) {
			x.files.Store("/identity", secret+"\n")
			x.files.Store("/keys", "aws_access_key_id="+secret+"\naws_secret_access_key=hidden")
			x.wantKey("temporary1")
			if !strings.Contains(x.asked, request) || !strings.Contains(x.asked, "RoleArn=r1") {
				x.t.Errorf("the service was asked %q, want %q", x.asked, request)
			}
			time.Sleep(31 * time.Minute)
			x.store.Delete(x.t.Context(), "k") // starts the renewal, and may use either key
			synctest.Wait()
			x.wantKey("temporary2")
			time.Sleep(servicePause)
			x.change(func() { x.revoked["temporary2"] = true })
			x.wantKey("temporary3")

			refusal := respond(403, "<Error><Code>AccessDenied</Code><Message>distrusted "+secret+"</Message></Error>", "Content-Type: text/xml")
			x.change(func() { x.service = refusal })
			time.Sleep(50 * time.Minute)
			x.wantKey("temporary3")
			x.wantKey("temporary3")
			time.Sleep(5 * time.Minute)
			x.wantError(objstore.ErrUnavailable, "distrusted", secret)
			x.change(func() { x.service = respond(307, "", "Location: http://"+bucketAddr) })
			x.wantError(objstore.ErrUnavailable, "redirects are not followed", secret)
			x.change(func() { x.service = nil })
			x.wantKey("temporary4")
		})
	}
}

// TestEchoedSecrets has a proxy repeat each secret of a request to the bucket or the token service, in several forms.
func TestEchoedSecrets(t *testing.T) {
	const login, token = "user:a<b&hidden", "a+b/hidden"
	header := func(name string) func(*http.Request) string {
		return func(r *http.Request) string { return r.Header.Get(name) }
	}
	echoes := map[string]func(*http.Request) string{
		"login":    header("Proxy-Authorization"),
		"token":    header("X-Amz-Security-Token"),
		"key":      header("Authorization"),
		"password": func(*http.Request) string { return login },
	}
	forms := map[string]func(string) string{"plain": strings.Clone, "URL": url.QueryEscape, "HTML": html.EscapeString}
	encoded := base64.StdEncoding.EncodeToString([]byte(login))
	for _, service := range []string{"", "http://" + serviceAddr} {
		access := Access{Proxy: "http://" + serviceAddr, ProxyLoginFile: "/login", TokenService: service}
		withSite(t, Config{AccessKey: "key-hidden", SecretKey: "hidden", SessionToken: token, Access: access}, func(x *site) {
			x.files.Store("/login", login)
			for secret, echo := range echoes {
				for form, escape := range forms {
					page := func(w http.ResponseWriter, r *http.Request) {
						body := "<Error><Code>BadGateway</Code><Message>echo " + html.EscapeString(escape(echo(r))) + "</Message></Error>"
						respond(502, body, "Content-Type: text/xml")(w, r)
					}
					x.change(func() { x.service = page })
					text := fmt.Sprint(x.store.Delete(x.t.Context(), "k"))
					if !strings.Contains(text, "echo") || strings.Contains(text, "hidden") || strings.Contains(text, encoded[:8]) {
						x.t.Errorf("token service %q, %s in %s form: got %s", service, secret, form, text)
					}
				}
			}
		})
	}
}

// TestIncompleteAccess checks that no setting has a default, and that no error shows a password.
func TestIncompleteAccess(t *testing.T) {
	for want, a := range map[string]Access{
		"which has no default":     {IdentityFile: "/identity"},
		"needs a token service":    {CredentialsFile: "/keys", Role: "r"},
		"a token service needs":    {TokenService: "http://" + serviceAddr},
		"only one of":              {TokenService: "http://" + serviceAddr, CredentialsFile: "/keys", IdentityFile: "/identity"},
		"token service: the":       {TokenService: "http://u:hidden@" + serviceAddr, CredentialsFile: "/keys"},
		"needs a proxy":            {ProxyLoginFile: "/login"},
		"the proxy must be":        {Proxy: "http://u:hidden@" + serviceAddr},
		"needs a credentials file": {Profile: "p"},
	} {
		_, err := New(Config{Endpoint: "http://" + bucketAddr, Bucket: "bucket", Access: a})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%+v: got %v, want %q", a, err, want)
		}
	}
}

// TestProxy reaches a bucket through a proxy with a password, with and without TLS to each.
// The store must dial only the proxy, and the bucket must not get the password.
func TestProxy(t *testing.T) {
	for _, schemes := range []string{"http http", "http https", "https https"} {
		t.Run(schemes, func(t *testing.T) {
			t.Parallel()
			proxyScheme, bucketScheme, _ := strings.Cut(schemes, " ")
			testProxy(t, proxyScheme, bucketScheme)
		})
	}
}

func testProxy(t *testing.T, proxyScheme, bucketScheme string) {
	const login = "user:p@ss:word"
	var served atomic.Int32
	serveBucket := func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Proxy-Authorization") != "" {
			t.Error("the bucket got the proxy's password")
		}
		served.Add(1)
		w.WriteHeader(http.StatusNoContent)
	}
	bucket := httptest.NewTLSServer(http.HandlerFunc(serveBucket))
	defer bucket.Close()
	proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Proxy-Authorization") != "Basic "+base64.StdEncoding.EncodeToString([]byte(login)) {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		r.Header.Del("Proxy-Authorization")
		if r.Method == http.MethodConnect {
			tunnel(t, w, bucket.Listener.Addr().String())
			return
		}
		serveBucket(w, r)
	}))
	if proxyScheme == "https" {
		proxy.StartTLS()
	} else {
		proxy.Start()
	}
	defer proxy.Close()

	deleteWith := func(login string) error {
		s, err := New(Config{
			Endpoint: bucketScheme + "://" + bucket.Listener.Addr().String(), Bucket: "bucket",
			CA:    string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: bucket.Certificate().Raw})),
			Proxy: proxy.URL, ProxyLoginFile: "/login",
			ReadFile: func(string) ([]byte, error) { return []byte(login + "\n"), nil },
			Dial: func(ctx context.Context, addr string) (net.Conn, error) {
				if addr != proxy.Listener.Addr().String() {
					return nil, errors.New("not the proxy")
				}
				return dialTCP(ctx, addr)
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		return s.attempt(t.Context(), request{}, func(ctx context.Context) error { // one attempt, without the pauses of retries
			return s.core.RemoveObject(ctx, "bucket", "k", minio.RemoveObjectOptions{})
		})
	}
	if err := deleteWith(login); err != nil || served.Load() != 1 {
		t.Errorf("got %v after %d requests", err, served.Load())
	}
	err := deleteWith("user:hidden")
	if !errors.Is(err, objstore.ErrUnavailable) || !strings.Contains(err.Error(), errProxyLogin.Error()) || strings.Contains(err.Error(), "hidden") {
		t.Errorf("with a wrong password, got %v", err)
	}
}

// tunnel answers CONNECT with a connection to addr.
func tunnel(t *testing.T, w http.ResponseWriter, addr string) {
	client, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		t.Error(err)
		return
	}
	defer client.Close()
	server, err := net.Dial("tcp", addr)
	if err != nil {
		t.Error(err)
		return
	}
	defer server.Close()
	io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
	go io.Copy(client, server)
	io.Copy(server, client)
}
