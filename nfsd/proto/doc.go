// Package proto defines the NFSv4 constants that the server and the client share: operations,
// statuses, attributes, flags and limits. They come from RFC 7863 (NFSv4.2, which includes
// NFSv4.1), RFC 8276 (extended attributes), RFC 8275 (umask) and RFC 9754 (open arguments). The
// names follow the RFCs, without the prefix that the type or group implies.
package proto
