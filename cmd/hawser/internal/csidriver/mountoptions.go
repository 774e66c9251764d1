package csidriver

import (
	"cmp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// A flagOption is an option that mount(8) turns into the flags of mount(2).
type flagOption struct{ set, clear uintptr }

const (
	atimeFlags = unix.MS_NOATIME | unix.MS_RELATIME | unix.MS_STRICTATIME
	ownerFlags = unix.MS_NOSUID | unix.MS_NODEV
)

// flagOptions are the options that the NFS client does not take. Those without flags concern only
// mount(8), mount.nfs or systemd. The option rw never overrides ro.
var flagOptions = map[string]flagOption{
	"ro": {set: unix.MS_RDONLY}, "rw": {},
	"nosuid": {set: unix.MS_NOSUID}, "suid": {clear: unix.MS_NOSUID},
	"nodev": {set: unix.MS_NODEV}, "dev": {clear: unix.MS_NODEV},
	"noexec": {set: unix.MS_NOEXEC}, "exec": {clear: unix.MS_NOEXEC},
	"sync": {set: unix.MS_SYNCHRONOUS}, "async": {clear: unix.MS_SYNCHRONOUS}, "dirsync": {set: unix.MS_DIRSYNC},
	"noatime": {unix.MS_NOATIME, atimeFlags}, "atime": {clear: unix.MS_NOATIME},
	"relatime": {unix.MS_RELATIME, atimeFlags}, "norelatime": {clear: unix.MS_RELATIME},
	"strictatime": {unix.MS_STRICTATIME, atimeFlags}, "nostrictatime": {clear: unix.MS_STRICTATIME},
	"nodiratime": {set: unix.MS_NODIRATIME}, "diratime": {clear: unix.MS_NODIRATIME},
	"lazytime": {set: unix.MS_LAZYTIME}, "nolazytime": {clear: unix.MS_LAZYTIME},
	"nosymfollow": {set: unix.MS_NOSYMFOLLOW}, "symfollow": {clear: unix.MS_NOSYMFOLLOW},
	"iversion": {set: unix.MS_I_VERSION}, "noiversion": {clear: unix.MS_I_VERSION},
	"silent": {set: unix.MS_SILENT}, "loud": {clear: unix.MS_SILENT},
	"user": {set: ownerFlags | unix.MS_NOEXEC}, "users": {set: ownerFlags | unix.MS_NOEXEC}, "owner": {set: ownerFlags}, "group": {set: ownerFlags},
	"nouser": {}, "nousers": {}, "noowner": {}, "nogroup": {},
	"defaults": {}, "auto": {}, "noauto": {}, "nofail": {}, "_netdev": {}, "bg": {}, "fg": {},
}

// isAnnotation reports whether an option with a free text or a value is only for programs.
func isAnnotation(option string) bool {
	return slices.ContainsFunc([]string{"x-", "X-", "comment=", "retry="}, func(prefix string) bool { return strings.HasPrefix(option, prefix) })
}

func splitOptions(given []string) []string {
	list := strings.Split(strings.Join(given, ","), ",")
	for i := range list {
		list[i] = strings.TrimSpace(list[i])
	}
	return slices.DeleteFunc(list, func(option string) bool { return option == "" })
}

// mountOptions returns the arguments of mount(2): the options of docs/training.md, overridden by
// the given ones, which mean what they do to mount(8). With nosharecache, each volume has its own
// options and read-ahead.
func mountOptions(static, readOnly bool, given []string, knowsNconnect bool) (flags uintptr, options string) {
	list := []string{"hard", "nconnect=8", "nosharecache", "lookupcache=positive"}
	if static {
		list = []string{"hard", "nconnect=8", "nosharecache", "nocto", "actimeo=3600"}
	}
	if !knowsNconnect {
		list = slices.DeleteFunc(list, func(option string) bool { return option == "nconnect=8" })
	}
	if static || readOnly {
		flags = unix.MS_RDONLY
	}
	version, minor := "4", ""
	for _, option := range splitOptions(given) {
		flag, isFlag := flagOptions[option]
		switch name, value, _ := strings.Cut(option, "="); {
		case isFlag:
			flags = flags&^flag.clear | flag.set
		case name == "vers", name == "nfsvers":
			version = value
		case slices.Contains([]string{"v3", "v4", "v4.0", "v4.1", "v4.2"}, option):
			version = option[1:]
		case name == "minorversion":
			minor = value
		case !isAnnotation(option):
			list = append(list, option)
		}
	}
	if version == "4" { // mount.nfs negotiates the newest minor version, but the kernel would take 4.0
		version += "." + cmp.Or(minor, "2")
	}
	return flags, strings.Join(append(list, "vers="+version), ",")
}

// usesRDMA reports whether the last transport among mount options is RDMA.
func usesRDMA(given []string) (rdma bool) {
	for _, option := range splitOptions(given) {
		switch strings.TrimPrefix(option, "proto=") {
		case "rdma", "rdma6":
			rdma = true
		case "tcp", "tcp6":
			rdma = false
		}
	}
	return rdma
}
