// Package gss serves RPCSEC_GSS version 1 (RFC 2203). A Server stores the security contexts that
// clients create, verifies and unwraps their calls, and protects the replies. All cryptography
// is left to a Mechanism, such as that of package krb5.
//
// Contexts are kept in memory, in a bounded LRU table. A client whose context was evicted, or
// lost in a failover, gets RPCSEC_GSS_CREDPROBLEM and creates a new one. No other state is lost
// with a context, because sessions and client records refer to principals.
package gss
