// Package backend executes the requests of the admin API on a running node.
//
// Each subject, such as quotas or backups, has a service: a type that holds only the components
// that it uses, and has one method for each of its calls in api.Endpoints. [New] wires the
// services together. One that needs another gets just the function that it calls.
//
// A method covers only the volumes of this node's pool, and its paths have no junctions: the
// api.Router brings each call to a suitable node. A method that needs other pools as well calls
// the routed endpoints, as a client would.
//
// A method validates its request, resolves paths at a read index (Lookup), and then commits
// a command or calls a component of the node. Long operations only start a job, which
// continues on the volume's leader. Errors are shown to the operator, and name a remedy
// where there is one. A call fails if the node loses contact with a leader (whileInContact).
//
// # Adding an admin command
//
//  1. Add a field to Endpoints in cmd/hawser/internal/api/endpoints.go. The comment there explains the tags:
//     route, on (where the call runs) and role (which tokens may make it).
//  2. Write a method of the same name and type in this package, on the service for its subject, such as
//     quotaService. The method sees only the volumes of its node's pool, and paths without junctions. To check
//     something in every pool, call another endpoint through the field routed.
//  3. Call the endpoint from a command in package cli. The function report builds a command that prints a
//     result as text or JSON, and the function action builds any other.
//  4. Run "make generate", which updates docs/commands.md.
//  5. Add a row to growthTable in package faulttest.
//
// # Restarts as a remedy
//
// If a node has a fault, such as not serving NFS, and its settings have changed since it started, "hawser
// cluster restart" restarts that node first, also with --resume.
package backend
