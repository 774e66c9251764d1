package cli

import (
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/objstore/s3"
	"github.com/hawserfs/hawser/internal/parse"
)

// maxSettingsFile limits a credentials file or a CA file, in bytes.
const maxSettingsFile = 1 << 20

// remoteFlags are the flags of `remote add` and `remote set`. None takes a secret.
type remoteFlags struct {
	cmd *cobra.Command

	endpoint, region, keysFile, profile, caFile, rate, key string
	keysEnv, anonymous, virtualHost, opaqueETags, noCheck  bool

	access api.RemoteAccess
}

func addRemoteFlags(cmd *cobra.Command) *remoteFlags {
	r, f := &remoteFlags{cmd: cmd}, cmd.Flags()
	f.StringVar(&r.endpoint, "endpoint", "", "`URL` of the S3 server")
	f.StringVar(&r.region, "region", "", "region of the bucket (initially that of an AWS endpoint, or us-east-1)")
	f.StringVar(&r.keysFile, "credentials-file", "", "`file` with aws_access_key_id and aws_secret_access_key; - for standard input")
	f.StringVar(&r.profile, "profile", "", "section of the credentials file (default: the only one, or default)")
	f.BoolVar(&r.keysEnv, "credentials-env", false, "read $AWS_ACCESS_KEY_ID, $AWS_SECRET_ACCESS_KEY and $AWS_SESSION_TOKEN")
	f.BoolVar(&r.anonymous, "anonymous", false, "use no credentials, for a public bucket")
	f.StringVar(&r.caFile, "ca-file", "", "PEM `file` of the CAs to trust instead of the system's")
	f.StringVar(&r.rate, "rate", "", "bytes per second for each node's jobs; 0 for no limit (initially "+conf.Size(api.DefaultRemoteRate).String()+")")
	f.StringVar(&r.key, "key", "", "`name` of the key that encrypts cold data and backups from now on, or none; see 'hawser key'")
	f.BoolVar(&r.virtualHost, "virtual-host", false, "put the bucket in the host name; automatic for AWS")
	f.BoolVar(&r.opaqueETags, "opaque-etags", false, "do not verify data against ETags that look like MD5 digests")
	f.BoolVar(&r.noCheck, "no-check", false, "save the settings without contacting the server")
	a := &r.access
	f.StringVar(&a.Proxy, "proxy", "", "`URL` of an HTTP proxy for all requests; empty for none")
	f.StringVar(&a.ProxyLoginFile, "proxy-login-file", "", "`path` of a file on every node with USER:PASSWORD for the proxy")
	f.StringVar(&a.CredentialsFile, "node-credentials-file", "", "`path` of a credentials file on every node, which another program renews")
	f.StringVar(&a.TokenService, "token-service", "", "`URL` of an STS server that gives temporary keys for the credentials or the identity; empty for none")
	f.StringVar(&a.Role, "role", "", "`ARN` of the role to request from the token service")
	f.StringVar(&a.IdentityFile, "identity-file", "", "`path` of a file on every node with an OpenID Connect token for the token service")
	cmd.MarkFlagsMutuallyExclusive("credentials-file", "credentials-env", "anonymous", "node-credentials-file", "identity-file")
	return r
}

func (r *remoteFlags) request(name string) (req api.RemoteRequest, err error) {
	req = api.RemoteRequest{
		Name: name, NoCheck: r.noCheck, Endpoint: ifChanged(r.cmd, "endpoint", r.endpoint), Region: ifChanged(r.cmd, "region", r.region),
		VirtualHost: ifChanged(r.cmd, "virtual-host", r.virtualHost), OpaqueETags: ifChanged(r.cmd, "opaque-etags", r.opaqueETags),
		CA: ifChanged(r.cmd, "ca-file", ""), Rate: ifChanged(r.cmd, "rate", uint64(0)), Key: ifChanged(r.cmd, "key", r.key),
	}
	if req.Endpoint != nil { // a password in it must not reach the audit log
		if _, err := s3.ParseEndpoint(r.endpoint); err != nil {
			return req, err
		}
	}
	if req.Rate != nil {
		if *req.Rate, err = parse.Rate(r.rate); err != nil {
			return req, fmt.Errorf("invalid --rate %q: %w", r.rate, err)
		}
	}
	if r.caFile != "" {
		if *req.CA, err = r.certificates(); err != nil {
			return req, err
		}
	}
	if err := r.addAccess(&req); err != nil {
		return req, err
	}
	req.Keys, err = r.keys()
	return req, err
}

// addAccess adds the proxy and the sources of renewed credentials to a request. It refuses a value
// that may be a secret, which must not reach the audit log.
func (r *remoteFlags) addAccess(req *api.RemoteRequest) error {
	a := r.access
	if _, err := s3.ParseProxy(a.Proxy); a.Proxy != "" && err != nil {
		return err
	}
	if _, err := s3.ParseEndpoint(a.TokenService); a.TokenService != "" && err != nil {
		return fmt.Errorf("--token-service: %w", err)
	}
	for _, flag := range []string{"proxy-login-file", "node-credentials-file", "identity-file"} {
		path := flagText(r.cmd, flag)
		removesLogin := flag == "proxy-login-file" && path == ""
		if r.cmd.Flags().Changed(flag) && !filepath.IsAbs(path) && !removesLogin {
			return fmt.Errorf("--%s needs the full path of a file that every node has", flag)
		}
	}
	req.Proxy, req.ProxyLoginFile = ifChanged(r.cmd, "proxy", a.Proxy), ifChanged(r.cmd, "proxy-login-file", a.ProxyLoginFile)
	req.TokenService, req.Role = ifChanged(r.cmd, "token-service", a.TokenService), ifChanged(r.cmd, "role", a.Role)
	req.IdentityFile = ifChanged(r.cmd, "identity-file", a.IdentityFile)
	if a.CredentialsFile != "" {
		req.CredentialsFile, req.Profile = &a.CredentialsFile, &r.profile
	}
	return nil
}

func (r *remoteFlags) keys() (*api.RemoteKeys, error) {
	switch {
	case r.keysFile != "":
		text, err := r.readFile(r.keysFile)
		if err != nil {
			return nil, err
		}
		keys, err := s3.ParseKeys(text, r.profile)
		if err != nil {
			return nil, fmt.Errorf("credentials file %s: %w", r.keysFile, err)
		}
		return (*api.RemoteKeys)(&keys), nil
	case r.profile != "" && r.access.CredentialsFile == "":
		return nil, errors.New("--profile needs --credentials-file or --node-credentials-file")
	case r.keysEnv:
		keys, err := s3.LookupKeys(os.Getenv)
		return (*api.RemoteKeys)(&keys), err
	case r.anonymous:
		return &api.RemoteKeys{}, nil
	}
	return nil, nil
}

// certificates returns the CA file without any private key in it.
func (r *remoteFlags) certificates() (string, error) {
	text, err := r.readFile(r.caFile)
	if err != nil {
		return "", err
	}
	var out []byte
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			out = append(out, pem.EncodeToMemory(block)...)
		}
	}
	if out == nil {
		return "", fmt.Errorf("%s has no PEM certificate", r.caFile)
	}
	return string(out), nil
}

func (r *remoteFlags) readFile(name string) ([]byte, error) {
	text, err := readInput(r.cmd, name, readUpTo(maxSettingsFile+1))
	if len(text) > maxSettingsFile {
		return nil, fmt.Errorf("%s is larger than %d bytes", name, maxSettingsFile)
	}
	return text, err
}
