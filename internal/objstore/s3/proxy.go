package s3

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
)

var errProxyLogin = errors.New("the proxy wants a valid user and password: see --proxy-login-file")

// ParseProxy parses the URL of a proxy. Its error does not quote the text, which may hold a password.
func ParseProxy(text string) (*url.URL, error) {
	u, err := ParseEndpoint(text)
	if err != nil {
		return nil, errors.New("the proxy must be http://HOST[:PORT] or https://HOST[:PORT]: put a user and password in the file of --proxy-login-file")
	}
	return u, nil
}

// A proxy carries all requests of a store, whatever the environment says.
type proxy struct {
	address url.URL
	login   func() (string, error) // returns USER:PASSWORD; may be nil

	mu   sync.Mutex
	user *url.Userinfo
	read time.Time
	// current and previous are the passwords of the last two logins, and those logins as a request carries them.
	current, previous [2]string
}

// useProxy makes some transports use the store's proxy, if it has one.
func (s *Store) useProxy(transports ...*http.Transport) error {
	c := &s.cfg
	if c.Proxy == "" && c.ProxyLoginFile != "" {
		return errors.New("a proxy's login file needs a proxy")
	}
	if c.Proxy == "" {
		return nil
	}
	address, err := ParseProxy(c.Proxy)
	if err != nil {
		return err
	}
	p := &s.proxy
	p.address = *address
	if c.ProxyLoginFile != "" {
		p.login = func() (string, error) { return s.readLine(c.ProxyLoginFile) }
	}
	for _, t := range transports {
		t.Proxy, t.OnProxyConnectResponse = p.url, checkTunnel
	}
	return nil
}

// url implements http.Transport.Proxy.
func (p *proxy) url(*http.Request) (*url.URL, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.login != nil && time.Since(p.read) >= fileLifetime {
		line, err := p.login()
		if err != nil {
			return nil, fmt.Errorf("failed to read the proxy's login: %w", err)
		}
		user, password, ok := strings.Cut(line, ":")
		if !ok {
			return nil, errors.New("the proxy's login file must have the form USER:PASSWORD")
		}
		p.user, p.read = url.UserPassword(user, password), time.Now()
		if secrets := [2]string{password, base64.StdEncoding.EncodeToString([]byte(line))}; secrets != p.current {
			p.current, p.previous = secrets, p.current
		}
	}
	u := p.address
	u.User = p.user
	return &u, nil
}

// secrets returns what an error must not repeat of the logins.
func (p *proxy) secrets() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Concat(p.current[:], p.previous[:])
}

// checkTunnel names the proxy in its refusal, and omits the proxy's own words, which might echo the password.
func checkTunnel(_ context.Context, proxy *url.URL, req *http.Request, resp *http.Response) error {
	switch resp.StatusCode {
	case http.StatusOK:
		return nil
	case http.StatusProxyAuthRequired:
		return errProxyLogin
	}
	return fmt.Errorf("the proxy %s answered the request for %s with status %d", proxy.Host, req.Host, resp.StatusCode)
}
