package exports

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
)

// A Flavor is a security flavor, as sec= names it.
type Flavor string

// The security flavors.
const (
	None  Flavor = "none"
	Sys   Flavor = "sys"
	Krb5  Flavor = "krb5"
	Krb5i Flavor = "krb5i"
	Krb5p Flavor = "krb5p"
)

// Transports is a set of the transport security modes of xprtsec=.
type Transports uint8

// The transport security modes.
const (
	Plain     Transports = 1 << iota
	TLS                  // without a client certificate
	MutualTLS            // with a verified client certificate
)

// Allows reports whether t admits a connection of the given mode. TLS admits MutualTLS too.
func (t Transports) Allows(mode Transports) bool {
	return t&mode != 0 || mode == MutualTLS && t&TLS != 0
}

// Permissions are the options that can differ between security flavors.
type Permissions struct {
	ReadOnly   bool
	RootSquash bool // uid 0 and gid 0 become the anonymous ids
	AllSquash  bool // all ids do
}

// Security is one flavor of sec= and its permissions.
type Security struct {
	Flavor Flavor
	Permissions
}

// Options are the options of a Rule, with defaults filled in.
type Options struct {
	// Security is in order of preference. If it is empty, every flavor that the server
	// enables is allowed.
	Security         []Security
	Secure           bool // without Kerberos, the source port must be below 1024; see RDMAAccess
	InsecureLocks    bool // NFSv3 lock requests are exempt from Security and Transports
	Transports       Transports
	RDMA             RDMAAccess
	AnonUID, AnonGID uint32
	Limits           Limits   // of each client address
	UserLimits       Limits   // of each user, over all clients
	TotalLimits      Limits   // of the rule, over all clients and the nodes of a pool
	TotalUserLimits  Limits   // of each user, over all clients and the nodes of a pool
	LimitedUsers     []uint32 // to whom UserLimits and TotalUserLimits apply; nil: everyone
	PNFS             bool     // clients get layouts
	SelfService      bool     // each directory has an unlisted .hawser
	Audit            AuditLevel
	Fallback         bool // the rule is tried after those without this option

	permissions Permissions // without sec=, and the initial value for each flavor
}

// For returns the permissions of requests with flavor f, and whether f is allowed.
func (o *Options) For(f Flavor) (Permissions, bool) {
	for _, s := range o.Security {
		if s.Flavor == f {
			return s.Permissions, true
		}
	}
	return o.permissions, len(o.Security) == 0
}

const nobody = 65534

// An optionParser applies options from left to right, so a later one overrides an earlier one.
type optionParser struct {
	Options
	current []Flavor // of the last sec=
	ignored []string
}

func parseOptions(list []string) (_ Options, ignored []string, _ error) {
	p := optionParser{
		Secure: true, Transports: Plain | TLS | MutualTLS, AnonUID: nobody, AnonGID: nobody,
		permissions: Permissions{ReadOnly: true, RootSquash: true},
	}
	for _, option := range list {
		apply := p.flag
		if strings.Contains(option, "=") {
			apply = p.setting
		}
		if err := apply(option); err != nil {
			return Options{}, nil, fmt.Errorf("option %q: %w", option, err)
		}
	}
	if p.LimitedUsers != nil && p.UserLimits == (Limits{}) && p.TotalUserLimits == (Limits{}) {
		return Options{}, nil, errors.New("limit_users needs max_user_bandwidth, max_user_ops, total_user_bandwidth or total_user_ops")
	}
	return p.Options, p.ignored, nil
}

var errUnknownOption = errors.New("unknown option; `hawser export --help` lists them")

func (p *optionParser) flag(name string) error {
	switch name {
	case "ro", "rw":
		p.permit(func(m *Permissions) { m.ReadOnly = name == "ro" })
	case "root_squash", "no_root_squash":
		p.permit(func(m *Permissions) { m.RootSquash = name == "root_squash" })
	case "all_squash", "no_all_squash":
		p.permit(func(m *Permissions) { m.AllSquash = name == "all_squash" })
	case "secure", "insecure":
		p.Secure = name == "secure"
	case "secure_locks", "auth_nlm":
		p.InsecureLocks = false
	case "insecure_locks", "no_auth_nlm":
		p.InsecureLocks = true
	case "rdma":
		p.RDMA = RDMAAdmitted
	case "no_rdma":
		p.RDMA = RDMARefused
	case "pnfs", "no_pnfs":
		p.PNFS = name == "pnfs"
	case "self_service", "no_self_service":
		p.SelfService = name == "self_service"
	case "fallback":
		p.Fallback = true
	case "silly_rename", "no_silly_rename": // clients always rename a removed file that they still use
	case "sync", "async", "wdelay", "no_wdelay", "hide", "nohide", "crossmnt", "nocrossmnt",
		"subtree_check", "no_subtree_check",
		"acl", "no_acl", "nordirplus", "security_label", "mountpoint", "mp":
		p.ignored = append(p.ignored, name)
	default:
		return errUnknownOption
	}
	return nil
}

func (p *optionParser) setting(option string) (err error) {
	switch name, value, _ := strings.Cut(option, "="); name {
	case "anonuid":
		p.AnonUID, err = parseID(value)
	case "anongid":
		p.AnonGID, err = parseID(value)
	case "sec":
		err = p.security(value)
	case "xprtsec":
		p.Transports, err = parseTransports(value)
	case "max_bandwidth":
		p.Limits.Bandwidth, err = parseBandwidth(value)
	case "max_ops":
		p.Limits.Operations, err = parseOperations(value)
	case "max_user_bandwidth":
		p.UserLimits.Bandwidth, err = parseBandwidth(value)
	case "max_user_ops":
		p.UserLimits.Operations, err = parseOperations(value)
	case "total_bandwidth":
		p.TotalLimits.Bandwidth, err = parseBandwidth(value)
	case "total_ops":
		p.TotalLimits.Operations, err = parseOperations(value)
	case "total_user_bandwidth":
		p.TotalUserLimits.Bandwidth, err = parseBandwidth(value)
	case "total_user_ops":
		p.TotalUserLimits.Operations, err = parseOperations(value)
	case "audit":
		p.Audit, err = parseAuditLevel(value)
	case "limit_users":
		p.LimitedUsers, err = parseIDs(value)
	case "fsid", "mountpoint", "mp", "replicas", "reexport":
		p.ignored = append(p.ignored, option)
	case "refer": // ignoring it would serve the wrong directory
		return errors.New("referrals are not supported")
	default:
		return errUnknownOption
	}
	return err
}

// permit changes the permissions of the last sec= and of flavors that are named later.
func (p *optionParser) permit(change func(*Permissions)) {
	change(&p.permissions)
	for i := range p.Security {
		if slices.Contains(p.current, p.Security[i].Flavor) {
			change(&p.Security[i].Permissions)
		}
	}
}

func (p *optionParser) security(list string) error {
	p.current = nil
	for name := range strings.SplitSeq(list, ":") {
		f := Flavor(name)
		switch f {
		case None, Sys, Krb5, Krb5i, Krb5p:
		case "unix":
			f = Sys
		case "null":
			f = None
		default:
			return errors.New("expected none, sys, krb5, krb5i or krb5p, separated by colons")
		}
		if !slices.Contains(p.current, f) {
			p.current = append(p.current, f)
		}
		if !slices.ContainsFunc(p.Security, func(s Security) bool { return s.Flavor == f }) {
			p.Security = append(p.Security, Security{f, p.permissions})
		}
	}
	return nil
}

var transportNames = []string{"none", "tls", "mtls"} // by bit

func parseTransports(list string) (t Transports, _ error) {
	for name := range strings.SplitSeq(list, ":") {
		i := slices.Index(transportNames, name)
		if i < 0 {
			return 0, errors.New("expected none, tls or mtls, separated by colons")
		}
		t |= 1 << i
	}
	return t, nil
}

func parseBandwidth(s string) (uint64, error) {
	n, err := humanize.ParseBytes(strings.TrimSuffix(s, "/s"))
	if err != nil || n < minBandwidth {
		return 0, errors.New("expected bytes per second, at least 64KiB, such as 200MiB")
	}
	return n, nil
}

func parseOperations(s string) (uint64, error) {
	n, err := strconv.ParseUint(s, 10, 32)
	if err != nil || n == 0 {
		return 0, errors.New("expected a positive number of requests per second")
	}
	return n, nil
}

func parseIDs(list string) (ids []uint32, _ error) {
	for s := range strings.SplitSeq(list, ":") {
		id, err := parseID(s)
		if err != nil {
			return nil, errors.New("expected numeric user ids, separated by colons")
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// parseID also accepts negative ids, because old files write nobody as -2.
func parseID(s string) (uint32, error) {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < math.MinInt32 || n > math.MaxUint32 {
		return 0, errors.New("expected a numeric 32-bit id")
	}
	return uint32(n), nil
}

// String returns the effective options, defaults included.
func (o *Options) String() string {
	var list, transports []string
	if len(o.Security) == 0 {
		list = append(list, o.permissions.options())
	}
	for _, s := range o.Security {
		list = append(list, "sec="+string(s.Flavor), s.options())
	}
	for i, name := range transportNames {
		if o.Transports&(1<<i) != 0 {
			transports = append(transports, name)
		}
	}
	list = append(list, choose(o.Secure, "secure", "insecure"),
		fmt.Sprintf("anonuid=%d,anongid=%d,xprtsec=%s", o.AnonUID, o.AnonGID, strings.Join(transports, ":")))
	if o.InsecureLocks {
		list = append(list, "insecure_locks")
	}
	if o.RDMA != RDMAUnstated {
		list = append(list, choose(o.RDMA == RDMAAdmitted, "rdma", "no_rdma"))
	}
	if o.PNFS {
		list = append(list, "pnfs")
	}
	if o.SelfService {
		list = append(list, "self_service")
	}
	if o.Fallback {
		list = append(list, "fallback")
	}
	if o.Audit != AuditNone {
		list = append(list, "audit="+auditNames[o.Audit])
	}
	list = o.UserLimits.appendOptions(o.Limits.appendOptions(list, "max_"), "max_user_")
	list = o.TotalUserLimits.appendOptions(o.TotalLimits.appendOptions(list, "total_"), "total_user_")
	if o.LimitedUsers != nil {
		var ids []string
		for _, id := range o.LimitedUsers {
			ids = append(ids, fmt.Sprint(id))
		}
		list = append(list, "limit_users="+strings.Join(ids, ":"))
	}
	return strings.Join(list, ",")
}

func (l Limits) appendOptions(list []string, prefix string) []string {
	if l.Bandwidth > 0 {
		list = append(list, fmt.Sprint(prefix, "bandwidth=", l.Bandwidth))
	}
	if l.Operations > 0 {
		list = append(list, fmt.Sprint(prefix, "ops=", l.Operations))
	}
	return list
}

func (p Permissions) options() string {
	return choose(p.ReadOnly, "ro", "rw") + choose(p.RootSquash, ",root_squash", ",no_root_squash") +
		choose(p.AllSquash, ",all_squash", ",no_all_squash")
}

func choose(cond bool, yes, no string) string {
	if cond {
		return yes
	}
	return no
}
