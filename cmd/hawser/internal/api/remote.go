package api

import (
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
)

// DefaultRemoteRate is the rate limit of a new remote, in bytes per second.
const DefaultRemoteRate = 200 << 20

// A Remote describes a location in object storage, without its credentials.
type Remote struct {
	Name        string `json:"name"`
	URL         string `json:"url"`
	Endpoint    string `json:"endpoint"`
	Region      string `json:"region,omitempty"`
	Anonymous   bool   `json:"anonymous"`
	CustomCA    bool   `json:"custom_ca"`
	VirtualHost bool   `json:"virtual_host"`
	OpaqueETags bool   `json:"opaque_etags"`
	Rate        uint64 `json:"rate"`                 // bytes per second; 0: unlimited
	Key         string `json:"encryption,omitempty"` // the name of the key that encrypts what is written
	RemoteAccess
	Problem string   `json:"problem,omitempty"`
	Notices []string `json:"notices,omitempty"` // only after a change
}

// RemoteAccess has the proxy of a remote, and the sources of its renewed credentials. The files are on every node.
type RemoteAccess struct {
	Proxy           string `json:"proxy,omitempty"`
	ProxyLoginFile  string `json:"proxy_login_file,omitempty"`
	CredentialsFile string `json:"node_credentials_file,omitempty"`
	Profile         string `json:"profile,omitempty"`
	TokenService    string `json:"token_service,omitempty"`
	Role            string `json:"role,omitempty"`
	IdentityFile    string `json:"identity_file,omitempty"`
}

// A RemoteRequest adds or changes a remote. Nil fields keep their values, but Keys, CredentialsFile and
// IdentityFile replace each other. An empty Proxy or TokenService also removes its login file or role.
type RemoteRequest struct {
	Name        string      `json:"name"`
	URL         string      `json:"url,omitempty"` // only to add
	Endpoint    *string     `json:"endpoint,omitempty"`
	Region      *string     `json:"region,omitempty"`
	Keys        *RemoteKeys `json:"keys,omitempty"` // the audit log redacts this name
	CA          *string     `json:"ca,omitempty"`   // PEM
	VirtualHost *bool       `json:"virtual_host,omitempty"`
	OpaqueETags *bool       `json:"opaque_etags,omitempty"`
	Rate        *uint64     `json:"rate,omitempty"`
	Key         *string     `json:"encryption,omitempty"` // the name of an encryption key, or "none"
	NoCheck     bool        `json:"no_check,omitempty"`   // send no request to the bucket first

	Proxy           *string `json:"proxy,omitempty"`
	ProxyLoginFile  *string `json:"proxy_login_file,omitempty"`
	CredentialsFile *string `json:"node_credentials_file,omitempty"`
	Profile         *string `json:"profile,omitempty"`
	TokenService    *string `json:"token_service,omitempty"`
	Role            *string `json:"role,omitempty"`
	IdentityFile    *string `json:"identity_file,omitempty"`
}

// HasCredentials reports whether the request chooses the credentials, or anonymous access.
func (r RemoteRequest) HasCredentials() bool {
	return r.Keys != nil || r.CredentialsFile != nil && *r.CredentialsFile != "" || r.IdentityFile != nil && *r.IdentityFile != ""
}

// RemoteKeys are S3 credentials. The zero value means anonymous access.
type RemoteKeys struct {
	Access string `json:"access_key,omitempty"`
	Secret string `json:"secret_key,omitempty"`
	Token  string `json:"session_token,omitempty"`
}

// A RemoteCheckRequest tests a remote from the node that receives it.
type RemoteCheckRequest struct {
	Name  string `json:"name"`
	Write bool   `json:"write,omitempty"`
}

// A RemoteCheck is the result of a RemoteCheckRequest.
type RemoteCheck struct {
	Name  string         `json:"name"`
	OK    bool           `json:"ok"`
	Steps []remotes.Step `json:"steps"`
	// Notices name the settings of the bucket that cost space or can make data unreadable.
	Notices []string `json:"notices,omitempty"`
}
