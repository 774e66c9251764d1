package backend

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/exports"
)

// tokenService creates, revokes and verifies the tokens of the remote admin API.
type tokenService struct {
	member *member.Node
}

const (
	// verifyTimeout is how long a request waits to learn of revocations. It outlasts an election.
	verifyTimeout = 5 * time.Second
	maxTokenTTL   = 100 * 365 * 24 * time.Hour
)

func describeAPIToken(t registry.APIToken) api.APIToken {
	out := api.APIToken{Name: t.Name, Role: api.Role(t.Role), Paths: t.Paths, Created: timeOf(t.Created)}
	if t.Expires != 0 {
		out.Expires = timeOf(t.Expires)
	}
	return out
}

// APITokens lists the tokens, without their secrets.
func (svc *tokenService) APITokens(ctx context.Context) ([]api.APIToken, error) {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	list := []api.APIToken{}
	for _, t := range r.APITokens() {
		list = append(list, describeAPIToken(t))
	}
	return list, nil
}

// CreateAPIToken creates a token. Only its reply ever has the secret.
func (svc *tokenService) CreateAPIToken(ctx context.Context, req api.APITokenRequest) (api.APIToken, error) {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return api.APIToken{}, err
	}
	if err := checkTokenRequest(req); err != nil {
		return api.APIToken{}, err
	}
	secret, now := api.APITokenPrefix+rand.Text()+rand.Text(), time.Now()
	t := registry.APIToken{Name: req.Name, Digest: sha256.Sum256([]byte(secret)), Role: string(req.Role), Created: cluster.Time(now.UnixNano())}
	if req.TTL > 0 {
		t.Expires = cluster.Time(now.Add(req.TTL).UnixNano())
	}
	for _, p := range req.Paths {
		if p, err = tokenPath(r, p); err != nil {
			return api.APIToken{}, err
		}
		// The inner path would be a part of the outer one, which the token could change or remove.
		for _, other := range t.Paths {
			if strings.HasPrefix(p, other+"/") || strings.HasPrefix(other, p+"/") {
				return api.APIToken{}, cluster.EINVAL.Errorf("one of the paths %s and %s contains the other: put them side by side", other, p)
			}
		}
		t.Paths = append(t.Paths, p)
	}
	switch err := svc.member.AddAPIToken(ctx, t); {
	case errors.Is(err, cluster.EEXIST):
		return api.APIToken{}, cluster.EEXIST.Errorf("the token %s already exists: choose another name, or revoke it first", t.Name)
	case errors.Is(err, cluster.ENOSPC) && len(r.APITokens()) >= registry.MaxAPITokens:
		return api.APIToken{}, cluster.ENOSPC.Errorf("the cluster has reached the limit of %d tokens: revoke one first", registry.MaxAPITokens)
	case err != nil:
		return api.APIToken{}, err
	}
	created := describeAPIToken(t)
	created.Secret = secret
	return created, nil
}

func checkTokenRequest(req api.APITokenRequest) error {
	hasPaths := req.Role == api.RoleCSI || req.Role == api.RoleTree
	switch {
	case registry.CheckName(req.Name, registry.MaxAPITokenName) != nil || strings.HasPrefix(req.Name, api.APITokenPrefix):
		return cluster.EINVAL.Errorf("invalid token name: use up to %d letters, digits, '.', '_' and '-', starting with a letter or digit", registry.MaxAPITokenName)
	case !slices.Contains(api.Roles, req.Role):
		return cluster.EINVAL.Errorf("unknown role %q: use read-only, admin, tree or csi", req.Role)
	case hasPaths && (len(req.Paths) == 0 || len(req.Paths) > registry.MaxAPITokenPaths):
		return cluster.EINVAL.Errorf("the role %s needs 1 to %d directories, such as --path /main/data", req.Role, registry.MaxAPITokenPaths)
	case !hasPaths && len(req.Paths) > 0:
		return cluster.EINVAL.Errorf("only the roles tree and csi can be limited to a path")
	case req.TTL < 0 || req.TTL > maxTokenTTL:
		return cluster.EINVAL.Errorf("the lifetime must be between 0 and 100 years")
	}
	return nil
}

// tokenPath validates and cleans a path of a token. The directory need not exist yet.
func tokenPath(r registry.View, name string) (string, error) {
	clean, err := exports.CleanPath(name)
	if err != nil || clean == "/" || len(clean) > registry.MaxAPITokenPath || !utf8.ValidString(clean) || strings.Contains(clean+"/", "/.snapshot/") {
		return "", cluster.EINVAL.Errorf("invalid path %.200q: use /VOLUME/DIRECTORY, in at most %d bytes of UTF-8", name, registry.MaxAPITokenPath)
	}
	if resolved := r.ResolvePath(clean); resolved != clean {
		return "", cluster.EINVAL.Errorf("%s is behind a junction: use %s", clean, resolved)
	}
	if _, ok := r.VolumeByName(api.VolumeOf(clean)); !ok {
		return "", cluster.ENOENT.Errorf("%s: there is no volume %q", clean, api.VolumeOf(clean))
	}
	return clean, nil
}

// RevokeAPIToken deletes a token. No request that starts afterwards can use it.
func (svc *tokenService) RevokeAPIToken(ctx context.Context, name string) error {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return err
	}
	if _, ok := r.APIToken(name); !ok {
		return cluster.ENOENT.Errorf("there is no token of that name: see `hawser token list`")
	}
	return svc.member.RevokeAPIToken(ctx, name)
}

// Authenticate implements api.GatewayConfig.Authenticate. It reads the tokens at a read index,
// so that a revocation takes effect on all nodes at once.
func (b *Backend) Authenticate(ctx context.Context, secret string) (api.Grant, error) {
	if !strings.HasPrefix(secret, api.APITokenPrefix) {
		return api.Grant{}, cluster.EACCES.Errorf("the request has no API token")
	}
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	m := b.tokens.member
	r, err := m.RegistryAt(ctx)
	unconfirmed := err != nil
	if unconfirmed {
		if r, err = m.Registry(); err != nil {
			return api.Grant{}, cluster.EAGAIN.Errorf("this node is not a member of a cluster")
		}
	}
	digest := sha256.Sum256([]byte(secret))
	for _, t := range r.APITokens() {
		if subtle.ConstantTimeCompare(t.Digest[:], digest[:]) == 0 {
			continue
		}
		if t.Expires != 0 && time.Now().After(timeOf(t.Expires)) {
			return api.Grant{}, cluster.EACCES.Errorf("the token %s expired at %s", t.Name, timeOf(t.Expires).Format(time.RFC3339))
		}
		return api.Grant{Token: describeAPIToken(t), Unconfirmed: unconfirmed, Resolve: r.ResolvePath}, nil
	}
	if unconfirmed { // the token may be newer than this replica
		return api.Grant{}, cluster.EAGAIN.Errorf("this node cannot verify tokens at present: use another node")
	}
	return api.Grant{}, cluster.EACCES.Errorf("the API token is unknown or has been revoked")
}
