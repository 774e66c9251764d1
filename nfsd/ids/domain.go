package ids

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/lastgood"
)

// domainWait bounds the DNS queries for the default domain.
const domainWait = 5 * time.Second

// domainRetry is the time before DNS is asked again after it has failed.
const domainRetry = time.Minute

// KeptDomain returns a function that returns the NFSv4 domain that rpc.idmapd would use on this machine.
// Its first call determines the domain, and may query DNS. While DNS fails, the result is the last good
// answer or else a guess, which a later call corrects.
func KeptDomain(kept *lastgood.Store) func() string {
	host, _ := os.Hostname() // without a name, the machine has no DNS domain
	return keptDomain(kept, "/etc/idmapd.conf", host, net.DefaultResolver)
}

func keptDomain(kept *lastgood.Store, config, host string, dns resolver) func() string {
	table := lastgood.Table[string]{Store: kept, Service: lastgood.DNS, Kind: "the domain of"}
	var current atomic.Pointer[string]
	var retry atomic.Pointer[time.Time] // nil after an answer, and during an attempt
	find := func() {
		ctx, cancel := context.WithTimeout(context.Background(), domainWait)
		defer cancel()
		domain, answered := defaultDomain(ctx, config, host, dns)
		if answered {
			_, _ = table.Settle(host, domain, nil) // an answer of DNS is always accepted
		} else { // health does not report this, because a machine need not have DNS
			domain = cmp.Or(table.Last(host).Value, domain)
			retry.Store(new(time.Now().Add(domainRetry)))
		}
		current.Store(&domain)
	}
	first := sync.OnceFunc(find)
	return func() string {
		first()
		if due := retry.Load(); due != nil && !time.Now().Before(*due) && retry.CompareAndSwap(due, nil) {
			find()
		}
		return *current.Load()
	}
}

// A resolver is the part of net.Resolver that defaultDomain uses.
type resolver interface {
	LookupCNAME(ctx context.Context, host string) (string, error)
	LookupTXT(ctx context.Context, name string) ([]string, error)
}

// defaultDomain follows idmapd.conf(5). It returns the first of these that exists: the configured
// domain, the DNS record that names it, the host's DNS domain, and "localdomain". answered is false if DNS has failed.
func defaultDomain(ctx context.Context, config, host string, dns resolver) (_ string, answered bool) {
	if domain := configuredDomain(config); domain != "" {
		return domain, true
	}
	canonical, err := dns.LookupCNAME(ctx, host) // if that fails, the name may be qualified already
	answered = isAnswer(err)
	_, domain, _ := strings.Cut(strings.TrimSuffix(cmp.Or(canonical, host), "."), ".")
	if domain == "" {
		return "localdomain", answered
	}
	records, err := dns.LookupTXT(ctx, "_nfsv4idmapdomain."+domain+".") // few sites have the record
	if len(records) > 0 {
		return cmp.Or(records[0], domain), answered
	}
	return domain, answered && isAnswer(err)
}

// isAnswer reports whether a query has found a record, or has shown that there is none.
func isAnswer(err error) bool {
	e, ok := errors.AsType[*net.DNSError](err)
	return err == nil || ok && e.IsNotFound
}

// configuredDomain returns the last value of Domain under [General] in a file and its drop-in files, or "".
func configuredDomain(config string) (domain string) {
	dropIns, _ := filepath.Glob(config + ".d/*.conf") // the pattern is valid
	for _, path := range append([]string{config}, dropIns...) {
		text, _ := os.ReadFile(path) // the files are optional
		general := false
		for line := range strings.Lines(string(text)) {
			if comment := strings.IndexAny(line, "#;"); comment >= 0 {
				line = line[:comment]
			}
			key, value, _ := strings.Cut(line, "=")
			switch key = strings.TrimSpace(key); {
			case strings.HasPrefix(key, "["):
				general = strings.EqualFold(strings.Trim(key, "[] \t"), "General")
			case general && strings.EqualFold(key, "Domain"):
				domain = strings.Trim(value, "\"' \t\r\n")
			}
		}
	}
	return domain
}
