package api

import (
	"time"
)

// APITokenPrefix starts the secret of every API token, so that it can be redacted from texts.
const APITokenPrefix = "hawserapi_"

// A Role decides which calls a token may make.
type Role string

// The roles of API tokens.
const (
	RoleReadOnly Role = "read-only" // calls that change nothing and return no secret
	RoleAdmin    Role = "admin"     // all calls except those that create or return credentials
	RoleCSI      Role = "csi"       // the calls of the CSI driver, for the claims in the token's paths
	RoleTree     Role = "tree"      // directories, quotas, classes, scans, moves and removals below the token's paths
)

// Roles lists the roles.
var Roles = []Role{RoleReadOnly, RoleAdmin, RoleTree, RoleCSI}

// An APIToken describes a token of the remote admin API.
type APIToken struct {
	Name    string    `json:"name"`
	Role    Role      `json:"role"`
	Paths   []string  `json:"paths,omitempty"` // only for RoleTree and RoleCSI
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires,omitzero"`
	// Secret is set only in the reply to CreateAPIToken. It must not be logged.
	Secret string `json:"secret,omitempty"`
}

// An APITokenRequest creates a token.
type APITokenRequest struct {
	Name  string        `json:"name"`
	Role  Role          `json:"role"`
	Paths []string      `json:"paths,omitempty"`
	TTL   time.Duration `json:"ttl_ns,omitempty"` // 0: it never expires
}
