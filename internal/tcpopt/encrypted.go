package tcpopt

import "context"

type encryptedKey struct{}

// WithEncryption returns the context for the requests of a connection that uses TLS.
func WithEncryption(ctx context.Context) context.Context {
	return context.WithValue(ctx, encryptedKey{}, true)
}

// Encrypted reports whether a request came over TLS. Its reply then cannot use sendfile.
func Encrypted(ctx context.Context) bool { return ctx.Value(encryptedKey{}) != nil }
