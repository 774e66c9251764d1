package state

import "github.com/hawserfs/hawser/nfsd/xdr"

// A Source says where a session was created. If that was a privileged port, the session's id is a
// secret between the server and that host's root, and proves who sent a request.
//
// Only the reply to CREATE_SESSION gives the id to a caller that has not presented it. It cannot be
// guessed (makeUnguessable), and the reply is repeated only to the same Source (mayCreate).
//
// The zero Source is unknown: the session is older than release 0.4, so it may have been
// created or served by a release that kept neither rule.
type Source struct {
	Known bool
	Root  string // the address, if the port was a privileged one of TCP; otherwise ""
}

func (s *Source) encode(e *xdr.Encoder) {
	e.Bool(s.Known)
	e.String(s.Root)
}

func decodeSource(d *xdr.Decoder) Source {
	return Source{Known: d.Bool(), Root: string(d.Opaque(maxRecordText))}
}

// hasSources reports whether a session of c has a known Source. Manager.mu is held.
func (c *Client) hasSources() bool {
	for _, s := range c.sessions {
		if s.Source.Known {
			return true
		}
	}
	return false
}

// mayRepeatTo reports whether a caller may get the cached result of the last CREATE_SESSION. Client
// ids and sequence ids are guessable. Manager.mu is held.
func (c *Client) mayRepeatTo(caller Source) bool {
	s := c.sessions[c.cached.ID]
	return s == nil || !s.Source.Known || s.Source == caller
}
