package api

import (
	"time"
)

// TokenRequest creates a join token.
type TokenRequest struct {
	TTL          time.Duration `json:"ttl_ns"`
	RevokeOthers bool          `json:"revoke_others,omitempty"`
}

// A Token lets nodes join a secure cluster. It must not be logged.
type Token struct {
	Token   string    `json:"token"`
	Expires time.Time `json:"expires"`
}
