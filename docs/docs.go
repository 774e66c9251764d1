// Package docs embeds the manual, so that a node can serve it without the Internet.
package docs

import "embed"

// Files holds the pages, and the drawings that they show.
//
//go:embed *.md *.svg dev/*.md dev/*.svg
var Files embed.FS
