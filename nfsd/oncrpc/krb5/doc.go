// Package krb5 implements Kerberos version 5 as a mechanism for package gss. It authenticates
// clients with a keytab (RFC 4120, 4121), and protects messages with aes128-cts-hmac-sha1-96,
// aes256-cts-hmac-sha1-96 (RFC 3962), aes128-cts-hmac-sha256-128 or aes256-cts-hmac-sha384-192
// (RFC 8009). Older encryption types are refused.
//
// The server never contacts a KDC.
package krb5
