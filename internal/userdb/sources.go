package userdb

import (
	"context"
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
)

// localSources are the NSS modules that need no other machine.
var localSources = []string{"files", "compat", "db", "cache", "systemd", "mymachines", "altfiles", "usrfiles", "extrausers"}

// actions matches a comment of nsswitch.conf(5), or a list such as [NOTFOUND=return].
var actions = regexp.MustCompile(`#.*|\[[^]\n]*\]`)

// Sources reports for each directory service in /etc/nsswitch.conf, such as ldap or sss, whether it
// answers now. It omits those about which it cannot tell, for example without glibc's getent.
func Sources() map[string]bool {
	config, _ := os.ReadFile("/etc/nsswitch.conf") // without it, there is no directory service
	accounts, _ := os.ReadFile("/etc/passwd")      // without it, no service looks unavailable
	found := map[string]bool{}
	for _, source := range directorySources(string(config)) {
		if answers, known := probe(source, localAccount(string(accounts))); known {
			found[source] = answers
		}
	}
	return found
}

func directorySources(config string) (sources []string) {
	for line := range strings.Lines(actions.ReplaceAllString(config, " ")) {
		database, list, _ := strings.Cut(line, ":")
		if !slices.Contains([]string{"passwd", "group", "initgroups", "netgroup"}, strings.TrimSpace(database)) {
			continue
		}
		for source := range strings.FieldsSeq(list) {
			if !slices.Contains(localSources, source) && !slices.Contains(sources, source) {
				sources = append(sources, source)
			}
		}
	}
	return sources
}

// localAccount returns a name in the text of /etc/passwd. It avoids root, which a module may deny without asking its server.
func localAccount(accounts string) string {
	for line := range strings.Lines(accounts) {
		if name, _, ok := strings.Cut(line, ":"); ok && name != "root" && validKey(name) && !strings.ContainsAny(name, "#+") {
			return name
		}
	}
	return "root"
}

// IsLocal reports whether /etc/passwd has an account with a name.
func IsLocal(name string) bool {
	accounts, _ := os.ReadFile("/etc/passwd") // without it, no account is local
	return strings.Contains("\n"+string(accounts), "\n"+name+":")
}

// probe finds out whether a source answers. getent has one exit status for "not found" and "unavailable",
// but its actions distinguish them: the first lookup goes on to the local account only if the source is unavailable.
func probe(source, account string) (answers, known bool) {
	_, status, err := run("getent", "-s", "passwd:"+source+" [NOTFOUND=return] files", "passwd", account)
	if status == getentNotFound {
		return true, true
	}
	if err != nil {
		return false, errors.Is(err, context.DeadlineExceeded)
	}
	_, _, err = run("getent", "-s", "passwd:"+source, "passwd", account) // the source may have that name too
	return err == nil, true
}
