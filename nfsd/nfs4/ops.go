package nfs4

import "github.com/hawserfs/hawser/nfsd/proto"

// Flags that describe an operation's requirements and effects.
const (
	needCur     = 1 << iota // the current file handle
	needSaved               // the saved file handle
	changes                 // changes the file system or state
	modifies                // changes the file system, whatever its arguments
	sessionless             // may be the only operation of a request without SEQUENCE
	first                   // must be first
	alone                   // must be the only one
)

// An operation is an entry in the dispatch table. do decodes the arguments, executes the
// operation, encodes the result that follows the status, and returns the status. A nil do yields
// NOTSUPP.
type operation struct {
	do    func(*compound) proto.Status
	flags int
}

// operations is the dispatch table of NFSv4.1 and 4.2.
var operations = [proto.MaxOp42 + 1]operation{
	proto.OpAccess:            {(*compound).access, needCur},
	proto.OpClose:             {(*compound).close, needCur | changes},
	proto.OpCommit:            {(*compound).commit, needCur | changes},
	proto.OpCreate:            {(*compound).create, needCur | changes | modifies},
	proto.OpDelegreturn:       {(*compound).delegreturn, needCur},
	proto.OpGetattr:           {(*compound).getattrOp, needCur},
	proto.OpGetfh:             {(*compound).getfh, needCur},
	proto.OpLink:              {(*compound).link, needCur | needSaved | changes | modifies},
	proto.OpLock:              {(*compound).lock, needCur | changes},
	proto.OpLockt:             {(*compound).lockt, needCur},
	proto.OpLocku:             {(*compound).locku, needCur | changes},
	proto.OpLookup:            {(*compound).lookup, needCur},
	proto.OpLookupp:           {(*compound).lookupp, needCur},
	proto.OpNverify:           {(*compound).nverify, needCur},
	proto.OpOpen:              {(*compound).open, needCur | changes},
	proto.OpOpenDowngrade:     {(*compound).openDowngrade, needCur | changes},
	proto.OpPutfh:             {(*compound).putfh, 0},
	proto.OpPutpubfh:          {(*compound).putrootfh, 0},
	proto.OpPutrootfh:         {(*compound).putrootfh, 0},
	proto.OpRead:              {(*compound).read, needCur},
	proto.OpReaddir:           {(*compound).readdir, needCur},
	proto.OpReadlink:          {(*compound).readlink, needCur},
	proto.OpRemove:            {(*compound).remove, needCur | changes | modifies},
	proto.OpRename:            {(*compound).rename, needCur | needSaved | changes | modifies},
	proto.OpRestorefh:         {(*compound).restorefh, 0},
	proto.OpSavefh:            {(*compound).savefh, needCur},
	proto.OpSecinfo:           {(*compound).secinfo, needCur},
	proto.OpSetattr:           {(*compound).setattr, needCur | changes | modifies},
	proto.OpVerify:            {(*compound).verify, needCur},
	proto.OpWrite:             {(*compound).write, needCur | changes | modifies},
	proto.OpBackchannelCtl:    {(*compound).backchannelCtl, 0},
	proto.OpBindConnToSession: {(*compound).bindConnToSession, sessionless | alone},
	proto.OpExchangeID:        {(*compound).exchangeID, sessionless},
	proto.OpCreateSession:     {(*compound).createSession, sessionless},
	proto.OpDestroySession:    {(*compound).destroySession, sessionless},
	proto.OpFreeStateid:       {(*compound).freeStateid, 0},
	proto.OpGetDirDelegation:  {(*compound).getDirDelegation, needCur | changes},
	proto.OpGetdeviceinfo:     {(*compound).getdeviceinfo, 0},
	proto.OpLayoutcommit:      {(*compound).layoutcommit, needCur},
	proto.OpLayoutget:         {(*compound).layoutget, needCur},
	proto.OpLayoutreturn:      {(*compound).layoutreturn, 0},
	proto.OpSecinfoNoName:     {(*compound).secinfoNoName, needCur},
	proto.OpSequence:          {(*compound).sequenceLate, first},
	proto.OpTestStateid:       {(*compound).testStateid, 0},
	proto.OpDestroyClientid:   {(*compound).destroyClientid, sessionless},
	proto.OpReclaimComplete:   {(*compound).reclaimComplete, 0},
	proto.OpAllocate:          {(*compound).allocate, needCur | changes | modifies},
	proto.OpCopy:              {(*compound).copyRange, needCur | needSaved | changes | modifies},
	proto.OpDeallocate:        {(*compound).deallocate, needCur | changes | modifies},
	proto.OpIOAdvise:          {(*compound).ioAdvise, needCur},
	proto.OpOffloadCancel:     {(*compound).offloadCancel, needCur | changes},
	proto.OpOffloadStatus:     {(*compound).offloadStatus, needCur},
	proto.OpReadPlus:          {(*compound).readPlus, needCur},
	proto.OpSeek:              {(*compound).seek, needCur},
	proto.OpClone:             {(*compound).clone, needCur | needSaved | changes | modifies},
	proto.OpGetxattr:          {(*compound).getxattr, needCur},
	proto.OpSetxattr:          {(*compound).setxattr, needCur | changes | modifies},
	proto.OpListxattrs:        {(*compound).listxattrs, needCur},
	proto.OpRemovexattr:       {(*compound).removexattr, needCur | changes | modifies},
}

// lookupOp returns the table entry of op, or nil if it is illegal in the minor version.
func lookupOp(op proto.Op, minor uint32) *operation {
	table := operations[:]
	switch minor {
	case 0:
		table = operations40[:]
	case 1:
		table = operations[:proto.MaxOp41+1]
	}
	if op < proto.OpAccess || op >= proto.Op(len(table)) {
		return nil
	}
	return &table[op]
}
