package exports

import (
	"fmt"
	"iter"
	"net/netip"
	"strings"
)

// exports(5) has no ranges of addresses, and 10.0.0.5-10.0.0.9 is a well-formed host name. Stored
// rules must keep that meaning, so ParseRule accepts it, and only a new rule is refused.

// looksLikeRange reports whether the client has the form 10.0.0.5-10.0.0.9 or 10.0.0.5-9.
func (r *Rule) looksLikeRange() bool {
	first, last, found := strings.Cut(r.Client, "-")
	_, err := netip.ParseAddr(first)
	return found && err == nil && only(last, digits+".")
}

const rangeRemedy = "list the addresses, or write a network such as 192.0.2.0/24"

// RefuseNewRanges returns an error if one of rules looks like a range of addresses or of hosts, and is not
// the client of one of the stored rules.
func RefuseNewRanges(rules []Rule, stored iter.Seq[string]) error {
	for _, r := range rules {
		if r.looksLikeRange() && !namesClient(stored, r.Client) {
			return fmt.Errorf("client %q: ranges of addresses are not supported: %s", r.Client, rangeRemedy)
		}
		if r.looksLikeHostRange() && !namesClient(stored, r.Client) {
			return fmt.Errorf("client %q: brackets match one character, so this would mean %s: %s",
				r.Client, Respell(r.Client), hostRangeRemedy(r.Client))
		}
	}
	return nil
}

func namesClient(rules iter.Seq[string], client string) bool {
	for text := range rules {
		if named, _, _ := strings.Cut(text, "("); named == client {
			return true
		}
	}
	return false
}

// RangeNotice warns if a rule of e looks like a range of addresses or of hosts. Otherwise it returns "".
func RangeNotice(e Export) string {
	for _, r := range e.Rules {
		if r.looksLikeRange() {
			return fmt.Sprintf("%s counts as a host name, and not as a range: %s", r.Client, rangeRemedy)
		}
		if r.looksLikeHostRange() {
			return fmt.Sprintf("%s means %s, because brackets match one character: %s",
				r.Client, Respell(r.Client), hostRangeRemedy(r.Client))
		}
	}
	return ""
}
