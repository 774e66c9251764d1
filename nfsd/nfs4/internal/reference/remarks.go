package main

import "github.com/hawserfs/hawser/nfsd/proto"

// remarks describes each operation's limits, or what clients do without it.
var remarks = map[proto.Op]string{
	proto.OpAllocate:           "[reserves space](quotas.md#reservations)",
	proto.OpClone:              "within a volume; offsets and length are multiples of 4 KiB, but the range may end at the source's end",
	proto.OpCommit:             "covers the whole file",
	proto.OpCopy:               "shares data within a volume, at any alignment. Between volumes: asynchronous from 8 MiB if the client allows it and has a back channel, otherwise 32 MiB per call",
	proto.OpCreateSession:      "no SESSION4_PERSIST; sessions survive without it",
	proto.OpExchangeID:         "SP4_MACH_CRED with krb5i or krb5p, otherwise SP4_NONE; one server owner per identity, one scope per cluster",
	proto.OpIOAdvise:           "WILLNEED and SEQUENTIAL start read-ahead",
	proto.OpOffloadCancel:      "nothing is copied after the reply",
	proto.OpOffloadStatus:      "valid until the client answers CB_OFFLOAD",
	proto.OpOpen:               "a client may reclaim what it already holds",
	proto.OpReadPlus:           "reports holes of 32 KiB or more",
	proto.OpSetxattr:           "user namespace; 64 KiB per value, 1 MiB per file",
	proto.OpDelegpurge:         "Linux never sends these",
	proto.OpOpenattr:           "Linux never sends these",
	proto.OpSetSSV:             "Linux never sends these",
	proto.OpWantDelegation:     "Linux never sends these",
	proto.OpWriteSame:          "Linux never sends these",
	proto.OpOpenConfirm:        "replaced in 4.1",
	proto.OpRenew:              "replaced in 4.1",
	proto.OpSetclientid:        "replaced in 4.1",
	proto.OpSetclientidConfirm: "replaced in 4.1",
	proto.OpReleaseLockowner:   "replaced in 4.1",
	proto.OpGetDirDelegation:   "sealed directories only; no notifications",
	proto.OpGetdevicelist:      "Linux never sends these",
	proto.OpLayoutcommit:       "changes nothing: data servers commit every WRITE",
	proto.OpLayoutget:          "file layouts of whole files; see [pNFS](#pnfs)",
	proto.OpLayouterror:        "not used with file layouts",
	proto.OpLayoutstats:        "not used with file layouts",
	proto.OpCopyNotify:         "between clusters, clients read and write instead",
}

// attrRemarks describes the attribute values that are not obvious.
var attrRemarks = map[int]string{
	proto.AttrCaseInsensitive: "false",
	proto.AttrNamedAttr:       "false",
	proto.AttrChange:          "derived from the volume's log index; monotonic",
	proto.AttrAclsupport:      "ALLOW and DENY; see [ACLs](security.md#users-and-acls)",
	proto.AttrFSLocations:     "empty",
	proto.AttrFSLayoutTypes:   "only with [pNFS](#pnfs)",
	proto.AttrMdsthreshold:    "only with [pNFS](#pnfs)",
	proto.AttrFileid:          "never reused",
	proto.AttrMaxread:         "1 MiB",
	proto.AttrMaxwrite:        "1 MiB",
	proto.AttrOwner:           "numeric; NAME@DOMAIN can be set with Kerberos or `nfs.domain`",
	proto.AttrOwnerGroup:      "numeric; NAME@DOMAIN can be set with Kerberos or `nfs.domain`",
	proto.AttrQuotaAvailHard:  "available and used space of the quota tree, or else of the volume",
	proto.AttrQuotaAvailSoft:  "available and used space of the quota tree, or else of the volume",
	proto.AttrQuotaUsed:       "available and used space of the quota tree, or else of the volume",
	proto.AttrSpaceAvail:      "user bytes, before replication",
	proto.AttrSpaceUsed:       "user bytes, before replication",
	proto.AttrTimeAccess:      "like relatime, a few seconds late",
	proto.AttrTimeCreate:      "shown by Linux 6.17 and later",
}
