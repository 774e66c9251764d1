package oncrpc

// A TransportSecurity says how a connection is protected (RFC 9289).
type TransportSecurity uint8

// The kinds of transport security.
const (
	TransportNone TransportSecurity = iota // cleartext
	TransportTLS                           // encrypted; the client is anonymous
	TransportMTLS                          // encrypted; the client presented a verified certificate
)

// String returns the name that the xprtsec option of exports(5) uses.
func (t TransportSecurity) String() string {
	switch t {
	case TransportTLS:
		return "tls"
	case TransportMTLS:
		return "mtls"
	}
	return "none"
}
