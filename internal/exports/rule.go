package exports

import (
	"errors"
	"fmt"
	"math/bits"
	"net/netip"
	"path"
	"strings"
)

const maxRule = 1024

// A kind is a form of client. If several rules match, the lowest kind wins, and the
// first rule within a kind.
type kind uint8

const (
	kindHost kind = iota // an address or a host name
	kindNetwork
	kindWildcard
	kindNetgroup
	kindAnyone
	kindFallback // only a result of Rule.rank
)

// A Rule is one CLIENT(OPTIONS) of an export. Create it with ParseRule.
type Rule struct {
	Client  string // canonical
	Options Options
	Ignored []string // options that have no effect

	kind    kind
	network netip.Prefix // valid for an address or a network
	written string       // the options
}

// rank returns the kind that decides the rule's precedence.
func (r *Rule) rank() kind {
	if r.Options.Fallback {
		return kindFallback
	}
	return r.kind
}

// String returns the rule in a form that ParseRule accepts.
func (r Rule) String() string {
	if r.written == "" {
		return r.Client
	}
	return r.Client + "(" + r.written + ")"
}

// ParseRule parses CLIENT or CLIENT(OPTIONS). Rules are stored as text, so a later
// release must accept every rule that this one does, with the same meaning.
func ParseRule(s string) (Rule, error) { return parseRule(s, "") }

// parseRule parses a rule whose options follow the given default options.
func parseRule(s, defaults string) (r Rule, err error) {
	client, options, opened := strings.Cut(s, "(")
	options, closed := strings.CutSuffix(options, ")")
	if opened != closed || strings.ContainsFunc(client+defaults+options, reserved) {
		return r, fmt.Errorf("invalid export rule %q: expected CLIENT(OPTION,OPTION) without spaces", s)
	}
	if client == "" {
		return r, fmt.Errorf("missing client in %q: remove the space before the parenthesis, or write * for every host", s)
	}
	if err := r.parseClient(client); err != nil {
		return r, fmt.Errorf("client %q: %w", client, err)
	}
	list := strings.FieldsFunc(defaults+","+options, func(c rune) bool { return c == ',' })
	r.written = strings.Join(list, ",")
	if len(r.String()) > maxRule {
		return r, fmt.Errorf("export rule is longer than %d bytes", maxRule)
	}
	r.Options, r.Ignored, err = parseOptions(list)
	return r, err
}

func reserved(c rune) bool { return c <= ' ' || c > '~' || strings.ContainsRune(`()"#\`, c) }

const (
	digits    = "0123456789"
	nameBytes = "abcdefghijklmnopqrstuvwxyz-_." + digits
)

func only(s, allowed string) bool { return strings.Trim(s, allowed) == "" }

func (r *Rule) parseClient(s string) error {
	name := canonicalName(s)
	switch {
	case s == "*":
		r.kind, r.Client = kindAnyone, s
	case s[0] == '@' && isName(strings.ToLower(s[1:]), nameBytes):
		r.kind, r.Client = kindNetgroup, s
	case strings.HasPrefix(s, "gss/"):
		return fmt.Errorf("obsolete form: write *(sec=%s)", s[len("gss/"):])
	case strings.ContainsAny(s, ":/") || only(s, digits+"."):
		return r.parseNetwork(s)
	case isName(name, nameBytes):
		r.kind, r.Client = kindHost, name
	case only(s, digits+".*?[]-") && strings.ContainsAny(s, digits):
		return errors.New("wildcards match host names, not addresses: write a network such as 192.0.2.0/24")
	case isName(name, nameBytes+"*?[]^!") && strings.ContainsAny(name, "*?[") && name != "*":
		r.kind, r.Client = kindWildcard, strings.ReplaceAll(name, "[!", "[^")
		_, err := path.Match(r.Client, "")
		return err
	case strings.Contains(hostList.FindString(name), ","):
		return fmt.Errorf("lists of hosts are not supported: %s", hostRangeRemedy(name))
	default:
		return errors.New("expected an address, a network, a host name, a wildcard, @NETGROUP or *")
	}
	return nil
}

func canonicalName(s string) string { return strings.ToLower(strings.TrimSuffix(s, ".")) }

func isName(s, allowed string) bool {
	return only(s, allowed) && !strings.Contains("."+s+".", "..") && s[0] != '-'
}

func (r *Rule) parseNetwork(s string) error {
	host, mask, masked := strings.Cut(s, "/")
	if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		host = host[1 : len(host)-1]
	}
	addr, err := netip.ParseAddr(host)
	if err != nil || addr.Zone() != "" {
		return errors.New("invalid IP address")
	}
	if !masked {
		addr = addr.Unmap()
		r.kind, r.Client, r.network = kindHost, addr.String(), netip.PrefixFrom(addr, addr.BitLen())
		return nil
	}
	network, err := netip.ParsePrefix(host + "/" + mask)
	if err != nil {
		network = withNetmask(addr, mask)
	}
	if addr.Is4In6() {
		network = netip.PrefixFrom(addr.Unmap(), network.Bits()-96)
	}
	if !network.IsValid() {
		return errors.New("invalid prefix length or netmask")
	}
	r.kind, r.Client, r.network = kindNetwork, network.Masked().String(), network.Masked()
	return nil
}

// withNetmask returns an invalid prefix unless netmask is contiguous and of addr's family.
func withNetmask(addr netip.Addr, netmask string) netip.Prefix {
	mask, err := netip.ParseAddr(netmask)
	ones := 0
	for _, b := range mask.AsSlice() {
		ones += bits.OnesCount8(b)
	}
	if err != nil || mask.BitLen() != addr.BitLen() || netip.PrefixFrom(mask, ones).Masked().Addr() != mask {
		return netip.Prefix{}
	}
	return netip.PrefixFrom(addr, ones)
}
