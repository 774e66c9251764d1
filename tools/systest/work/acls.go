package main

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// The extended attributes through which setfacl and getfacl work, and their encoding.
const (
	accessACL, defaultACL = "system.posix_acl_access", "system.posix_acl_default"
	nfs4ACL               = "system.nfs4_acl"

	tagOwner, tagUser, tagOwningGroup, tagGroup, tagMask, tagOthers = 1, 2, 4, 8, 16, 32

	aclVersion, aclHeaderSize, aclEntrySize = 2, 4, 8
)

// maxACLObjects is the number of files and directories from which the steps create no more.
const maxACLObjects = 24

// stepsPerTree is how often the steps begin a new tree, because random permissions tend to lock everybody out.
const stepsPerTree = 50

// An account is a user with a primary group and further groups.
type account struct {
	uid, gid int
	groups   []int
}

var accounts = []account{{1001, 1001, []int{301}}, {1002, 301, []int{302}}, {1003, 302, nil}, {1004, 1004, nil}}

// do runs fn with the account's permissions. The goroutine must be locked to its thread.
func (a account) do(fn func() error) error {
	err := errors.Join(unix.Setgroups(a.groups), unix.Setfsgid(a.gid), unix.Setfsuid(a.uid))
	if err != nil {
		panic(err)
	}
	defer func() { _, _ = unix.Setfsuid(0), unix.Setfsgid(0) }() // root can always return
	return fn()
}

// An aclComparison changes a local directory and an NFS directory in the same way.
type aclComparison struct {
	rng *rand.Rand
	// The NFS directory is changed through v3 and v4, and its ACLs are read through otherV3. The last two are at another node.
	local, v3, v4, otherV3 string
	names                  []string // of the objects; a directory's last element begins with d
	serial                 int
}

// An aclStep is one change.
type aclStep struct {
	text  string
	user  account
	name  string // of the object that it changes or creates
	from  string // its name before a rename
	mount string // the only mount that can make the change, if there is one
	run   func(root string) error
}

func isDirName(name string) bool { return path.Base(name)[0] == 'd' }

// compareACLs takes random steps in the four directories of an aclComparison. Each step must succeed or fail as it does
// locally. After each, the object must have the same mode, owners and ACLs, and give each account the same access.
func compareACLs(dirs []string, seed, steps int) error {
	runtime.LockOSThread()
	c := aclComparison{rng: rand.New(rand.NewPCG(uint64(seed), 0)), local: dirs[0], v3: dirs[1], v4: dirs[2], otherV3: dirs[3]}
	var history []string
	var succeeded int
	for i := range steps {
		if i%stepsPerTree == 0 {
			c.names = []string{fmt.Sprint("d", i)}
			unix.Umask(0)
			err := errors.Join(os.Mkdir(path.Join(c.local, c.names[0]), 0o777), os.Mkdir(path.Join(c.v3, c.names[0]), 0o777))
			if err != nil {
				return err
			}
		}
		s := c.nextStep()
		root := cmp.Or(s.mount, []string{c.v3, c.v4}[c.rng.IntN(2)])
		want := s.user.do(func() error { return s.run(c.local) })
		got := s.user.do(func() error { return s.run(root) })
		history = append(history, fmt.Sprintf("user %d in %s: %s: %v, and locally %v", s.user.uid, root, s.text, got, want))
		var err error
		if (got == nil) != (want == nil) {
			err = errors.New("the results differ")
		} else if want == nil {
			succeeded++
			c.record(s)
			err = c.compare(s.name)
		}
		if err != nil {
			return fmt.Errorf("seed %d, step %d: %w\n%s", seed, i, err, strings.Join(history[i-i%stepsPerTree:], "\n"))
		}
	}
	if succeeded < steps/10 {
		return fmt.Errorf("only %d of %d steps have succeeded", succeeded, steps)
	}
	return nil
}

func (c *aclComparison) record(s aclStep) {
	for i, name := range c.names {
		if rest, below := strings.CutPrefix(name+"/", s.from+"/"); below {
			c.names[i] = path.Join(s.name, rest)
		}
	}
	if !slices.Contains(c.names, s.name) {
		c.names = append(c.names, s.name)
	}
}

// someBits returns rwx bits, most of which are set.
func (c *aclComparison) someBits() uint32 { return c.rng.Uint32N(8) | c.rng.Uint32N(8) }

func (c *aclComparison) someMode() uint32 { return c.someBits()<<6 | c.someBits()<<3 | c.someBits() }

func (c *aclComparison) newName(prefix string) string {
	dirs := slices.DeleteFunc(slices.Clone(c.names), func(name string) bool { return !isDirName(name) })
	c.serial++
	return path.Join(dirs[c.rng.IntN(len(dirs))], fmt.Sprint(prefix, c.serial))
}

func (c *aclComparison) nextStep() aclStep {
	s := aclStep{name: c.names[c.rng.IntN(len(c.names))], user: accounts[c.rng.IntN(len(accounts))]}
	anyone, owner := s.user, s.user
	var st unix.Stat_t
	if unix.Stat(path.Join(c.local, s.name), &st) == nil && c.rng.IntN(5) > 0 {
		owner = account{}
		if i := slices.IndexFunc(accounts, func(a account) bool { return a.uid == int(st.Uid) }); i >= 0 {
			owner = accounts[i]
		}
	}
	mode, full := c.someMode(), len(c.names) >= maxACLObjects
	switch kind := c.rng.IntN(14); {
	case kind < 3 && !full:
		s.name = c.newName([]string{"d", "f"}[c.rng.IntN(2)])
		c.create(&s, mode)
	case kind < 5 && !isDirName(s.name):
		c.create(&s, mode)
	case kind == 5:
		if isDirName(s.name) && c.rng.IntN(2) == 0 {
			mode |= unix.S_ISGID
		}
		s.user, s.text = owner, fmt.Sprintf("chmod %o %s", mode, s.name)
		s.run = func(root string) error { return unix.Chmod(path.Join(root, s.name), mode) }
	case kind == 6:
		s.user = []account{owner, {}}[c.rng.IntN(2)]
		s.text = fmt.Sprintf("chown %d:%d %s", anyone.uid, anyone.gid, s.name)
		s.run = func(root string) error { return unix.Chown(path.Join(root, s.name), anyone.uid, anyone.gid) }
	case kind == 7 && s.name != c.names[0]:
		s.from, s.name = s.name, c.newName(path.Base(s.name)[:1])
		s.text = fmt.Sprintf("mv %s %s", s.from, s.name)
		s.run = func(root string) error { return unix.Rename(path.Join(root, s.from), path.Join(root, s.name)) }
	case kind >= 12:
		c.copyOverNFS4(&s)
	default:
		s.user = owner
		c.setACL(&s)
	}
	return s
}

// create makes s create a directory, or open a new or existing file for appending.
func (c *aclComparison) create(s *aclStep, mode uint32) {
	umask := []int{0, 0o22, 0o77}[c.rng.IntN(3)]
	flags := unix.O_CREAT | unix.O_WRONLY | []int{unix.O_APPEND, unix.O_EXCL}[c.rng.IntN(2)]
	s.text = fmt.Sprintf("create %s with mode %o, umask %o and flags %#x", s.name, mode, umask, flags)
	s.run = func(root string) error {
		unix.Umask(umask)
		if isDirName(s.name) {
			return unix.Mkdir(path.Join(root, s.name), mode)
		}
		fd, err := unix.Open(path.Join(root, s.name), flags, mode)
		if err != nil {
			return err
		}
		return unix.Close(fd)
	}
}

// setACL makes s set an access ACL, or set or remove a default ACL. Like setfacl, it does not set the ACL that an object has.
func (c *aclComparison) setACL(s *aclStep) {
	attribute, value := accessACL, c.someACL()
	if isDirName(s.name) && c.rng.IntN(2) == 0 {
		attribute = defaultACL
		if c.rng.IntN(5) == 0 {
			value = value[:aclHeaderSize]
		}
	}
	s.mount, s.text = c.v3, fmt.Sprintf("set %s of %s to %x", attribute, s.name, value)
	var st unix.Stat_t
	_ = unix.Stat(path.Join(c.local, s.name), &st) // the step fails too
	old, _ := readACL(path.Join(c.local, s.name), attribute)
	if old == nil && attribute == accessACL {
		old = minimalACL(st.Mode>>6&7, st.Mode>>3&7, st.Mode&7)
	}
	unchanged := bytes.Equal(old, withoutIdleMask(value))
	s.run = func(root string) error {
		if unchanged {
			return nil
		}
		return unix.Setxattr(path.Join(root, s.name), attribute, value, 0)
	}
}

// copyOverNFS4 makes s copy the NFSv4 ACL of some object of the same type, as cp -p does on an NFSv4 mount. That must
// equal a local copy of the POSIX ACLs with their masks applied.
func (c *aclComparison) copyOverNFS4(s *aclStep) {
	sources := slices.DeleteFunc(slices.Clone(c.names), func(name string) bool { return isDirName(name) != isDirName(s.name) })
	source := sources[c.rng.IntN(len(sources))]
	var st unix.Stat_t
	statErr := unix.Stat(path.Join(c.local, source), &st)
	access, accessErr := readACL(path.Join(c.local, source), accessACL)
	defaults, defaultErr := readACL(path.Join(c.local, source), defaultACL)
	if access == nil {
		access = minimalACL(st.Mode>>6&7, st.Mode>>3&7, st.Mode&7)
	}
	if defaults == nil {
		defaults = []byte{aclVersion, 0, 0, 0} // removes a default ACL
	}
	accessOK, defaultsOK := applyMask(access), applyMask(defaults)
	if !accessOK || !defaultsOK {
		c.setACL(s)
		return
	}
	s.user, s.mount, s.text = account{}, c.v4, fmt.Sprintf("copy the NFSv4 ACL of %s to %s", source, s.name)
	s.run = func(root string) error {
		target := path.Join(root, s.name)
		if root == c.local {
			return errors.Join(statErr, accessErr, defaultErr, unix.Setxattr(target, accessACL, access, 0), unix.Setxattr(target, defaultACL, defaults, 0))
		}
		value, err := readACL(path.Join(root, source), nfs4ACL)
		if err != nil {
			return err
		}
		return unix.Setxattr(target, nfs4ACL, value, 0)
	}
}

// applyMask limits an ACL's entries to its mask, and then the mask to those entries. It returns false if the
// mask becomes empty, because Linux ignores such an ACL.
func applyMask(value []byte) bool {
	if len(value) <= aclHeaderSize+3*aclEntrySize {
		return true
	}
	const bits = 2 // the offset in an entry
	entries := slices.Collect(slices.Chunk(value[aclHeaderSize:], aclEntrySize))
	mask := entries[len(entries)-2]
	var union byte
	for _, e := range entries[1 : len(entries)-2] {
		e[bits] &= mask[bits]
		union |= e[bits]
	}
	mask[bits] = union
	return union != 0
}

func appendACLEntry(value []byte, tag uint16, bits uint32, id int) []byte {
	le := binary.LittleEndian
	return le.AppendUint32(le.AppendUint16(le.AppendUint16(value, tag), uint16(bits)), uint32(id))
}

func minimalACL(owner, group, others uint32) []byte {
	value := appendACLEntry([]byte{aclVersion, 0, 0, 0}, tagOwner, owner, -1)
	return appendACLEntry(appendACLEntry(value, tagOwningGroup, group, -1), tagOthers, others, -1)
}

func (c *aclComparison) someACL() []byte {
	value := appendACLEntry([]byte{aclVersion, 0, 0, 0}, tagOwner, c.someBits(), -1)
	needsMask := c.rng.IntN(2) == 0
	addSome := func(tag uint16, ids ...int) {
		for _, id := range ids {
			if c.rng.IntN(3) == 0 {
				value, needsMask = appendACLEntry(value, tag, c.rng.Uint32N(8), id), true
			}
		}
	}
	addSome(tagUser, 1001, 1002, 1004)
	value = appendACLEntry(value, tagOwningGroup, c.rng.Uint32N(8), -1)
	addSome(tagGroup, 301, 302)
	if needsMask {
		value = appendACLEntry(value, tagMask, c.someBits(), -1)
	}
	return appendACLEntry(value, tagOthers, c.someBits(), -1)
}

// withoutIdleMask drops a mask that equals the group's entry from an ACL without named entries. The protocol
// cannot tell such an ACL from a minimal one.
func withoutIdleMask(value []byte) []byte {
	bits := func(i int) uint32 { return uint32(value[aclHeaderSize+i*aclEntrySize+2]) }
	if len(value) == aclHeaderSize+4*aclEntrySize && bits(1) == bits(2) {
		return minimalACL(bits(0), bits(1), bits(3))
	}
	return value
}

// readACL returns nil for an absent ACL.
func readACL(file, attribute string) ([]byte, error) {
	value := make([]byte, 2048)
	n, err := unix.Getxattr(file, attribute, value)
	if errors.Is(err, unix.ENODATA) {
		return nil, nil
	}
	return value[:max(n, 0)], err
}

func (c *aclComparison) compare(name string) error {
	local := path.Join(c.local, name)
	for _, attribute := range []string{accessACL, defaultACL} {
		value, err := readACL(local, attribute)
		if short := withoutIdleMask(value); err == nil && len(short) < len(value) {
			err = unix.Setxattr(local, attribute, short, 0)
		}
		if err != nil {
			return err
		}
	}
	// The client decides from its cached owner who may set an ACL, and another mount may have changed the owner.
	if _, err := os.Stat(path.Join(c.v3, name)); err != nil {
		return err
	}
	wantACLs, wantAccess := describeACLs(local), describeAccess(local)
	if got := describeACLs(path.Join(c.otherV3, name)); got != wantACLs {
		return fmt.Errorf("%s has %s, want %s", name, got, wantACLs)
	}
	root := []string{c.v3, c.v4}[c.rng.IntN(2)]
	if got := describeAccess(path.Join(root, name)); got != wantAccess {
		return fmt.Errorf("%s in %s, with %s, allows %s, want %s", name, root, wantACLs, got, wantAccess)
	}
	return nil
}

func describeACLs(file string) string {
	var st unix.Stat_t
	statErr := unix.Stat(file, &st)
	access, accessErr := readACL(file, accessACL)
	defaults, defaultErr := readACL(file, defaultACL)
	err := errors.Join(statErr, accessErr, defaultErr)
	return fmt.Sprintf("mode %o, owners %d:%d, ACLs %x and %x, error %v", st.Mode, st.Uid, st.Gid, access, defaults, err)
}

// describeAccess lists whether each account may read, write and execute. NFS has no right to write a directory without searching it.
func describeAccess(file string) string {
	write := uint32(unix.W_OK)
	if isDirName(file) {
		write |= unix.X_OK
	}
	var text []byte
	for _, a := range accounts {
		text = fmt.Appendf(text, " %d:", a.uid)
		for i, right := range []uint32{unix.R_OK, write, unix.X_OK} {
			if a.do(func() error { return unix.Faccessat2(unix.AT_FDCWD, file, right, unix.AT_EACCESS) }) == nil {
				text = append(text, "rwx"[i])
			}
		}
	}
	return string(text)
}
