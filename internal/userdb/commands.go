package userdb

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"os/user"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	commandTimeout = 30 * time.Second
	maxName        = 1024

	// Exit statuses for an unknown key.
	getentNotFound = 2
	idNotFound     = 1
)

// numeric matches the keys that getent reads as ids. The name "0" must not become root.
var numeric = regexp.MustCompile(`^[[:space:]]*[-+]?[0-9]+$`)

// commands is a Database that runs getent and id. They report an unreachable directory
// service as an unknown user.
type commands struct{}

func (commands) Lookup(name string) (*user.User, error) {
	unknown := user.UnknownUserError(name)
	switch {
	case !validKey(name):
		return nil, unknown
	case !numeric.MatchString(name):
		return passwd(name, unknown)
	}
	// Unlike getent, id tries its argument as a name first.
	uid, status, err := run("id", "-u", name)
	if status == idNotFound {
		return nil, unknown
	}
	if err != nil {
		return nil, err
	}
	u, err := passwd(uid, unknown)
	if err == nil && u.Username != name {
		return nil, unknown
	}
	return u, err
}

func (commands) LookupID(uid uint32) (*user.User, error) {
	return passwd(decimal(uid), user.UnknownUserIdError(uid))
}

func (commands) LookupGroup(name string) (*user.Group, error) {
	switch {
	case !validKey(name):
		return nil, user.UnknownGroupError(name)
	case numeric.MatchString(name):
		return user.LookupGroup(name)
	}
	f, err := getent("group", name, 3, user.UnknownGroupError(name))
	if err != nil {
		return nil, err
	}
	return &user.Group{Name: f[0], Gid: f[2]}, nil
}

func (commands) GroupIDs(u *user.User) ([]string, error) {
	out, _, err := run("id", "-G", "--", u.Username)
	return strings.Fields(out), err
}

// validKey reports whether a name, which a client may have chosen, is safe as an argument.
func validKey(name string) bool {
	return name != "" && len(name) <= maxName && name[0] != '-' && !strings.ContainsAny(name, "\x00\n:")
}

func passwd(key string, unknown error) (*user.User, error) {
	f, err := getent("passwd", key, 7, unknown)
	if err != nil {
		return nil, err
	}
	return &user.User{Username: f[0], Uid: f[2], Gid: f[3], HomeDir: f[len(f)-2]}, nil
}

func getent(database, key string, minFields int, unknown error) ([]string, error) {
	out, status, err := run("getent", database, key)
	fields := strings.Split(out, ":")
	switch {
	case status == getentNotFound:
		return nil, unknown
	case err != nil:
		return nil, err
	case len(fields) < minFields:
		return nil, fmt.Errorf("getent returned a malformed %s entry for %q", database, key)
	}
	return fields, nil
}

// run returns the first line of a program's output, and its exit status.
func run(program string, args ...string) (line string, status int, _ error) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.WaitDelay = commandTimeout
	out, err := cmd.Output()
	if err != nil {
		return "", cmd.ProcessState.ExitCode(), fmt.Errorf("%s: %w", program, errors.Join(err, ctx.Err()))
	}
	line, _, _ = strings.Cut(string(out), "\n")
	return line, 0, nil
}

func decimal(id uint32) string { return strconv.FormatUint(uint64(id), 10) }
