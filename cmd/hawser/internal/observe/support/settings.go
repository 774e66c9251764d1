package support

import (
	"reflect"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/conf"
)

// shownSettings lists the settings with a text that a bundle may hold. It lacks the hooks and web.token_file,
// because administrators mistake them for a command line and for the token.
var shownSettings = strings.Fields(`
	node.name node.rack node.pool node.roles node.data node.disks
	listen.peer listen.advertise listen.nfs listen.rdma listen.metrics listen.web listen.api listen.admin
	raft.log backup.directories migrate.directories remotes.directories cache.disk audit.directory log.level log.format
	nfs.versions nfs.delegations nfs.delegation_volumes nfs.sec nfs.keytab nfs.domain nfs.local_realms
	nfs.tls_cert nfs.tls_key nfs.tls_client_ca web.tls_cert web.tls_key api.tls_cert api.tls_key
	addresses.floating addresses.interface addresses.failback`)

// Settings returns a configuration as YAML. It has all numbers and switches, but only the texts of shownSettings.
func Settings(c conf.Config) []byte {
	for section, settings := range reflect.ValueOf(&c).Elem().Fields() {
		if settings.Kind() != reflect.Struct {
			continue
		}
		for setting, value := range settings.Fields() {
			shown := slices.Contains(shownSettings, section.Tag.Get("conf")+"."+setting.Tag.Get("conf"))
			redactSetting(value, shown)
		}
	}
	return []byte(conf.YAML(c))
}

func redactSetting(value reflect.Value, shown bool) {
	redact := func(text string) string {
		if shown || text == "" {
			return Redact(text)
		}
		return omitted
	}
	switch v := value.Interface().(type) {
	case string:
		value.SetString(redact(v))
	case []string:
		list := make([]string, len(v)) // the server still uses v
		for i, item := range v {
			list[i] = redact(item)
		}
		value.Set(reflect.ValueOf(list))
	}
}
