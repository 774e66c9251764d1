package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/sync/singleflight"

	"github.com/hawserfs/hawser/internal/textfile"
)

const (
	// fileLifetime is how long the keys from a file are used before it is read again.
	fileLifetime = time.Second
	// servicePause is the least time between two requests to a token service while there are valid keys.
	servicePause = 5 * time.Second
	// renewTimeout bounds a request to a token service.
	renewTimeout = 10 * time.Second
	// maxServiceReply limits the response of a token service, in bytes.
	maxServiceReply = 1 << 20
)

// errRenewal is transient: what renews a file, or the token service, may only be late.
var errRenewal = errors.New("failed to renew the credentials")

// A grant is a set of keys with the times that apply to it. With a zero expires, it lasts forever.
type grant struct {
	Keys
	renewAt, expires time.Time
}

func (g grant) valid() bool {
	return g.Access != "" && (g.expires.IsZero() || time.Now().Before(g.expires))
}

// A keyring has the current keys of a store, and renews them. The library's providers of files and roles are
// not used: they run programs, follow the environment and have default endpoints. Its cache is not used either,
// because it drops keys that are still valid when a renewal fails.
type keyring struct {
	fetch    func() (grant, error) // nil for keys that never change
	pause    time.Duration         // see servicePause
	fetching singleflight.Group
	// signing gives the current keys to the library.
	signing *credentials.Credentials

	mu       sync.Mutex
	current  grant
	previous Keys
	fetched  time.Time // when the last fetch ended
}

func (s *Store) newKeyring() (*keyring, error) {
	c := &s.cfg
	k := &keyring{}
	k.signing = credentials.New(k)
	given := Keys{Access: c.AccessKey, Secret: c.SecretKey, Token: c.SessionToken}
	switch hasKeys := c.AccessKey != "" || c.CredentialsFile != ""; {
	case c.AccessKey != "" && c.CredentialsFile != "", hasKeys && c.IdentityFile != "":
		return nil, errors.New("a remote takes only one of keys, a credentials file and an identity file")
	case c.Profile != "" && c.CredentialsFile == "":
		return nil, errors.New("a profile needs a credentials file")
	case c.TokenService == "" && (c.IdentityFile != "" || c.Role != ""):
		return nil, errors.New("an identity file or a role needs a token service, which has no default")
	case c.TokenService != "" && !hasKeys && c.IdentityFile == "":
		return nil, errors.New("a token service needs keys, a credentials file or an identity file")
	case c.TokenService != "":
		if _, err := ParseEndpoint(c.TokenService); err != nil {
			return nil, fmt.Errorf("token service: %w", err)
		}
		k.fetch, k.pause = func() (grant, error) { return s.askService(given) }, servicePause
	case c.CredentialsFile != "":
		k.fetch = func() (grant, error) {
			keys, err := s.readKeys()
			end := time.Now().Add(fileLifetime)
			return grant{Keys: keys, renewAt: end, expires: end}, err
		}
	default:
		k.current.Keys = given
	}
	return k, nil
}

// renews reports whether the keys can change.
func (k *keyring) renews() bool { return k.fetch != nil }

// keys returns the latest keys, and those before them.
func (k *keyring) keys() (current, previous Keys) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.current.Keys, k.previous
}

// prepare returns valid keys. It waits for a renewal only if there are none, so a token service can be away for a while.
func (k *keyring) prepare(ctx context.Context) (Keys, error) {
	k.mu.Lock()
	g, fetched := k.current, k.fetched
	k.mu.Unlock()
	switch {
	case !k.renews():
	case !g.valid():
		return k.await(ctx)
	case time.Now().After(g.renewAt) && time.Since(fetched) >= k.pause:
		k.renew()
	}
	return g.Keys, nil
}

// replace reports whether there are other keys than those that the server has refused.
func (k *keyring) replace(ctx context.Context, refused Keys) bool {
	k.mu.Lock()
	keys, fetched := k.current.Keys, k.fetched
	k.mu.Unlock()
	if !k.renews() || keys != refused || time.Since(fetched) < k.pause {
		return keys != refused
	}
	keys, err := k.await(ctx)
	return err == nil && keys != refused
}

// await renews the keys, and returns them.
func (k *keyring) await(ctx context.Context) (Keys, error) {
	select {
	case result := <-k.renew():
		keys, _ := k.keys()
		return keys, result.Err
	case <-ctx.Done():
		return Keys{}, fmt.Errorf("%w: %w", errRenewal, ctx.Err())
	}
}

// renew starts a renewal unless one is running. A file that hangs therefore keeps only one thread.
func (k *keyring) renew() <-chan singleflight.Result {
	return k.fetching.DoChan("", func() (any, error) {
		g, err := k.fetch()
		defer k.signing.Expire() // after Unlock, because the library calls Retrieve under its own lock
		k.mu.Lock()
		defer k.mu.Unlock()
		k.fetched = time.Now()
		if err != nil {
			return nil, fmt.Errorf("%w: %v", errRenewal, err)
		}
		if g.Keys != k.current.Keys {
			k.previous = k.current.Keys
		}
		k.current = g
		return nil, nil
	})
}

// Retrieve implements credentials.Provider.
func (k *keyring) Retrieve() (credentials.Value, error) {
	keys, _ := k.keys()
	if keys.Access == "" && k.renews() { // empty keys would make the request anonymous
		return credentials.Value{}, errRenewal
	}
	return credentials.NewStaticV4(keys.Access, keys.Secret, keys.Token).GetWithContext(nil)
}

// RetrieveWithCredContext implements credentials.Provider.
func (k *keyring) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return k.Retrieve()
}

// IsExpired implements credentials.Provider. Instead, renew tells the library about new keys.
func (*keyring) IsExpired() bool { return false }

func (s *Store) readKeys() (Keys, error) {
	text, err := s.cfg.ReadFile(s.cfg.CredentialsFile)
	if err != nil {
		return Keys{}, err
	}
	keys, err := ParseKeys(text, s.cfg.Profile)
	if err != nil {
		return Keys{}, fmt.Errorf("%s: %w", s.cfg.CredentialsFile, err)
	}
	return keys, nil
}

// serviceRequest returns the library's provider for one request to the token service, and the secrets in that request.
func (s *Store) serviceRequest(keys Keys) (_ credentials.Provider, secrets []string, err error) {
	c := &s.cfg
	if c.IdentityFile != "" {
		token, err := s.readLine(c.IdentityFile)
		identity := func() (*credentials.WebIdentityToken, error) { return &credentials.WebIdentityToken{Token: token}, nil }
		return &credentials.STSWebIdentity{STSEndpoint: c.TokenService, RoleARN: c.Role, GetWebIDTokenExpiry: identity}, []string{token}, err
	}
	if c.CredentialsFile != "" {
		keys, err = s.readKeys()
	}
	return &credentials.STSAssumeRole{STSEndpoint: c.TokenService, Options: credentials.STSAssumeRoleOptions{
		AccessKey: keys.Access, SecretKey: keys.Secret, SessionToken: keys.Token,
		Location: s.region(), RoleARN: c.Role, RoleSessionName: "hawser",
	}}, []string{keys.Token, keys.Secret, keys.Access}, err
}

// readLine returns the text of a file that holds one secret.
func (s *Store) readLine(path string) (string, error) {
	text, err := s.cfg.ReadFile(path)
	if err != nil {
		return "", err
	}
	line := strings.TrimSpace(textfile.Normalize(text))
	if line == "" || strings.Contains(line, "\n") {
		return "", fmt.Errorf("%s must have exactly one line", path)
	}
	return line, nil
}

// askService gets temporary keys. They are renewed after half of their lifetime, and not used in its last tenth.
func (s *Store) askService(given Keys) (grant, error) {
	provider, secrets, err := s.serviceRequest(given)
	if err != nil {
		return grant{}, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), renewTimeout)
	defer cancel()
	client := &http.Client{
		Transport:     boundedReplies{s.transport},
		CheckRedirect: func(*http.Request, []*http.Request) error { return errors.New("redirects are not followed") },
	}
	v, err := provider.RetrieveWithCredContext(&credentials.CredContext{Client: client, Context: ctx})
	now := time.Now()
	lifetime := v.Expiration.Sub(now)
	switch {
	case err != nil:
		return grant{}, fmt.Errorf("token service %s: %s", s.cfg.TokenService, s.sanitize(err.Error(), secrets...))
	case v.AccessKeyID == "" || v.SecretAccessKey == "":
		return grant{}, fmt.Errorf("token service %s sent no keys", s.cfg.TokenService)
	case lifetime <= 0:
		return grant{}, fmt.Errorf("token service %s sent keys that have expired: check the clocks", s.cfg.TokenService)
	}
	keys := Keys{Access: v.AccessKeyID, Secret: v.SecretAccessKey, Token: v.SessionToken}
	return grant{Keys: keys, renewAt: now.Add(lifetime / 2), expires: now.Add(lifetime - lifetime/10)}, nil
}

// boundedReplies is the transport to a token service. The library would read a response of any size,
// and reports one that is not XML without its status.
type boundedReplies struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t boundedReplies) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= 400 && !strings.Contains(resp.Header.Get("Content-Type"), "xml") {
		resp.Body.Close()
		return nil, fmt.Errorf("the response has status %d", resp.StatusCode)
	}
	resp.Body = http.MaxBytesReader(nil, resp.Body, maxServiceReply)
	return resp, nil
}
