// Package nfs4 serves NFSv4.0, 4.1 and 4.2 (RFC 7530, RFC 8881, RFC 7862, RFC 8276) over a
// vfs.FS. A Program serves one identity. Package state holds its clients' state, and the file
// system holds everything about files, including the state that must survive a failover.
//
// A COMPOUND passes through these stages:
//
//  1. The identity's gate admits it (Program.ServeRPC).
//  2. SEQUENCE claims a session slot, or answers a retry from the slot (sequence.go). NFSv4.0
//     uses a reply cache instead (v40_handler.go). Either way the request gets an origin, the
//     idempotency key under which the file system stores its results.
//  3. Each operation is looked up in ops.go, checked against the exports (exports.go), and
//     executed. Most other files implement one family of operations.
//  4. The reply is cached for retries, and is sent once the node holds its serving lease.
//
// Program.Start loads the client records after a failover, and restore.go restores opens and
// locks on first use. Program.Run expires clients, sends callbacks and runs asynchronous
// copies. lifecycle.go and handoff.go move an identity gracefully. The layout files implement
// the pNFS metadata server, and dataserver.go the data server.
//
// # Invariants
//
// A client's record is stored before the reply that reveals the change (Program.record), and
// is deleted only after the client's state has been released (Program.releaseOne). The
// vfs.ClientStore accepts writes only in the identity's newest epoch.
//
// The holder of a delegation sees no other client's changes before it returns the delegation,
// because Linux would take them for its own and keep its cache (compound.withhold).
//
// A write delegation that replaces an open is recorded before the OPEN is answered, and until it
// is returned or revoked. A record that was not granted is deleted (compound.grantCreated).
//
// A delegation in a sealed tree is granted, or restored after a failover, only while its own
// seal is in force (Program.grantSealed). Its stateid names the inode and authenticates the
// seal.
//
// A pNFS data server accepts a WRITE only under a
// replicated open, lock or delegation (compound.checkDirectIO).
//
// # Deadlocks
//
// Before a lock request gets EDEADLK, the server confirms that the other owners in the cycle still wait. That
// delays the reply by at most a second.
//
// A deadlock is not detected if it involves several files or an NFSv4.0 client, and can be missed if over 128
// requests wait for the locks in it. If a client or node answers slowly, EDEADLK comes with a later retry,
// which Linux sends every 30 s.
//
// # Rare cases
//
// A client that is writing its data back, or that a rate limit delays, gets up to ten leases to return a
// recalled write delegation.
//
// If another client asks for the attributes of a file with delegated times, the server asks the holder, and
// shows the stored times if it gets no answer within a second. A server-side copy into the file, as by cp
// within the mount, recalls the delegation.
//
// A removed file cannot be opened again through /proc/self/exe or /dev/stderr if another client has removed or
// replaced it. The server cannot tell such an open from the open of a cached name, which must find the new file.
//
// Two mounts with different options on one client have separate caches. A change through one mount recalls the
// other's delegation, but waits at most 100 ms for its return.
//
// Closing and locking a file need only the client's open of that file, and do not check the user again.
//
// Deny modes, which Linux does not use, ignore earlier read-only opens on other nodes. DOS share reservations
// do not restrict NFSv3 I/O.
//
// With nfs.delegations: write, a new file is delegated when it is created, which saves the CLOSE on NFSv4.2
// mounts of Linux 6.11 and later.
//
// # Kerberos
//
// Linux clients that mount NFSv4.1 or 4.2 with Kerberos protect their state with SP4_MACH_CRED: only the
// principal that registered the client can create, bind or destroy its sessions. With NFSv4.0, only the
// client's name is tied to its principal.
//
// Callbacks use AUTH_SYS, and the NFSv4.0 callback probe is cleartext.
//
// # Adding an operation
//
//  1. Write a compound method in this package, and reach other files through c.view. Register it in
//     ops.go, with the flag changes if it mutates, and modifies if a read-only export must refuse it.
//     The last column says how the access log records it.
//  2. Put file system logic in both vfs.System and vfs/memfs, with a case in vfs/vfstest.
//  3. Make retries safe: look for the stored result first, as System.Write does with executed.
//  4. Add cases to tools/conformance, TestPermissionTable and tools/systest.
//  5. Update nfsd/nfs4/internal/reference/remarks.go and run "make generate".
package nfs4
