// Package tlsfiles loads a server's TLS credentials and reloads them when their files change.
// It also reports the certificates that expire.
package tlsfiles

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

// reloadWait is how long handshakes wait for the files, before they continue with the previous contents.
const reloadWait = time.Second

// Paths names PEM files.
type Paths struct {
	Cert, Key string
	ClientCA  string // empty: client certificates are ignored
}

// Open returns a server configuration that checks the files for changes at every handshake,
// or nil if p.Cert is empty. While a file is invalid or its file system hangs, its last valid contents stay in use.
// The key pair and the CAs reload independently.
func Open(p Paths, log *slog.Logger) (*tls.Config, error) { return OpenSection("nfs", p, log) }

// OpenSection is Open for the settings of any section of the configuration, which errors name.
func OpenSection(section string, p Paths, log *slog.Logger) (*tls.Config, error) {
	if p.Cert == "" {
		return nil, nil
	}
	pair, cas, err := load(section, p, log)
	if err != nil {
		return nil, err
	}
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		cfg := &tls.Config{Certificates: []tls.Certificate{pair.current().Certificate}}
		if p.ClientCA != "" {
			cfg.ClientAuth, cfg.ClientCAs = tls.VerifyClientCertIfGiven, cas.current().pool
		}
		return cfg, nil
	}}, nil
}

// A keyPair is a server's key and certificates.
type keyPair struct {
	tls.Certificate
	chain []*x509.Certificate
}

// authorities are the trusted CAs.
type authorities struct {
	pool *x509.CertPool
	list []*x509.Certificate
}

// load reads the files for the first time. A value that fails to load stays empty.
func load(section string, p Paths, log *slog.Logger) (*watched[keyPair], *watched[authorities], error) {
	pair := &watched[keyPair]{
		setting: section + ".tls_cert and " + section + ".tls_key", paths: []string{p.Cert, p.Key}, log: log,
		parse: func(files [][]byte) (keyPair, error) { return parsePair(files[0], files[1]) },
	}
	cas := &watched[authorities]{
		setting: section + ".tls_client_ca", paths: []string{p.ClientCA}, log: log,
		parse: func(files [][]byte) (authorities, error) { return parseAuthorities(files[0]) },
	}
	err := pair.load()
	if p.ClientCA != "" {
		err = errors.Join(err, cas.load())
	}
	return pair, cas, err
}

// A watched is a value parsed from files. Contents are compared because a
// replacement can have the same size and modification time.
type watched[T any] struct {
	setting string
	paths   []string
	parse   func(files [][]byte) (T, error)
	log     *slog.Logger

	reload wait.Flight
	files  [][]byte // the source of value; only the running load uses it

	mu      sync.Mutex
	value   T
	failure string // the error that was logged last
}

func (w *watched[T]) load() (err error) {
	files := make([][]byte, len(w.paths))
	for i, path := range w.paths {
		if files[i], err = os.ReadFile(path); err != nil {
			return fmt.Errorf("failed to load %s: %w", w.setting, err)
		}
	}
	if slices.EqualFunc(files, w.files, bytes.Equal) {
		return nil
	}
	value, err := w.parse(files)
	if err != nil {
		return fmt.Errorf("failed to load %s from %s: %w", w.setting, strings.Join(w.paths, " and "), err)
	}
	w.files = files
	w.mu.Lock()
	w.value = value
	w.mu.Unlock()
	w.log.Info("loaded TLS certificates", "path", w.paths[0])
	return nil
}

func (w *watched[T]) current() T {
	err := w.reload.Do(reloadWait, w.load)
	if errors.Is(err, wait.ErrHung) {
		err = fmt.Errorf("failed to load %s: %w", w.setting, err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil {
		w.failure = ""
	} else if err.Error() != w.failure {
		w.failure = err.Error()
		w.log.Error("failed to reload TLS certificates; using the previous ones", "err", err)
	}
	return w.value
}

func parsePair(chain, key []byte) (pair keyPair, err error) {
	if pair.chain, err = parseCerts(chain); err != nil {
		return pair, err
	}
	pair.Certificate, err = tls.X509KeyPair(chain, key)
	return pair, err
}

func parseAuthorities(file []byte) (authorities, error) {
	list, err := parseCerts(file)
	pool := x509.NewCertPool()
	for _, cert := range list {
		pool.AddCert(cert)
	}
	return authorities{pool, list}, err
}

// parseCerts rejects a damaged or partly written certificate, which the standard library skips.
func parseCerts(file []byte) (list []*x509.Certificate, _ error) {
	for block, rest := pem.Decode(file); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certificate %d: %w", len(list)+1, err)
		}
		list = append(list, cert)
	}
	switch {
	case len(list) < bytes.Count(file, []byte("-----BEGIN CERTIFICATE-----")):
		return nil, errors.New("a certificate is truncated or corrupt")
	case len(list) == 0:
		return nil, errors.New("no certificate in PEM format found")
	}
	return list, nil
}
