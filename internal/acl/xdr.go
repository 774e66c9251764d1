package acl

import (
	"encoding/binary"
	"slices"
	"strconv"

	"github.com/hawserfs/hawser/cluster"
)

// Values of acetype4 and aceflag4 (RFC 8881 §6.2.1).
const (
	TypeAllow     = 0
	TypeDeny      = 1
	FlagGroup     = 0x40
	FlagInherited = 0x80
)

var specialNames = []string{Owner: "OWNER@", OwningGroup: "GROUP@", Everyone: "EVERYONE@"}

// Special returns the principal that a special identifier such as OWNER@ stands for.
func Special(name string) (Who, bool) {
	i := slices.Index(specialNames, name)
	return Who(i), i >= 0
}

// XDR returns an object's acl attribute, which Linux exposes as system.nfs4_acl.
func XDR(a *cluster.Attr) []byte {
	entries := Entries(a)
	b := binary.BigEndian.AppendUint32(nil, uint32(len(entries)))
	for _, e := range entries {
		kind, flags, who := uint32(TypeAllow), uint32(e.Flags), strconv.FormatUint(uint64(e.ID), 10)
		if e.Deny {
			kind = TypeDeny
		}
		if e.Who == Group {
			flags |= FlagGroup
		}
		if !e.named() {
			who = specialNames[e.Who]
		}
		for _, word := range [...]uint32{kind, flags, uint32(e.Rights), uint32(len(who))} {
			b = binary.BigEndian.AppendUint32(b, word)
		}
		b = append(append(b, who...), make([]byte, -len(who)&3)...)
	}
	return b
}
