// Package xdr encodes and decodes XDR (RFC 4506). An Encoder appends to a byte slice, and can
// reference large payloads without copying them. A Decoder reads from a byte slice and has a
// sticky error. Neither uses reflection, or allocates anything but buffers and strings.
package xdr
