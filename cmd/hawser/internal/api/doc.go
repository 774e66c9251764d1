// Package api is the administration interface of a node: HTTP and JSON on a Unix socket,
// open to whoever may open the socket.
//
// [Endpoints] is the only list of calls. The server's routes, the client's functions, the
// routing between nodes, the audit log and the compatibility check are all derived
// from it. To add a call, add a field there, write a method of the same name and type in
// a service of the backend, and call it from a command.
//
// # Monitoring without the program
//
// On a node's admin socket, GET /v1/top (with sort and limit), /v1/clients and /v1/events return the JSON of
// those commands. /v1/events takes since (RFC 3339), kind, limit and after, which is the previous cursor as
// JSON. /v1/history takes since, and returns each node's activity of the last hour in steps of 10 s.
package api
