package cli

import (
	"cmp"
	"context"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/bytename"
)

// terminalSize returns zeros unless w is a terminal that can be redrawn.
func terminalSize(w io.Writer) (width, height int) {
	f := fileOf(w)
	if f == nil || os.Getenv("TERM") == "dumb" {
		return 0, 0
	}
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0, 0
	}
	return cmp.Or(int(size.Col), 80), cmp.Or(int(size.Row), 24) // a serial console has no size
}

// drawScreen replaces a terminal's contents, and cuts long lines. It leaves no mode set,
// so the program can end at any time.
func drawScreen(w io.Writer, text string) {
	const home, clearLine, clearBelow, noWrap, wrap = "\x1b[H", "\x1b[K", "\x1b[J", "\x1b[?7l", "\x1b[?7h"
	text = strings.ReplaceAll(bytename.Printable(text), "\n", clearLine+"\n")
	_, _ = fileOf(w).WriteString(noWrap + home + text + clearBelow + wrap) // a closed terminal sends SIGHUP
}

// quitOnKey returns a context that ends when the user presses q, and a function that
// restores the terminal. It does nothing unless in is a terminal whose foreground job this is.
func quitOnKey(ctx context.Context, in io.Reader) (context.Context, func()) {
	f, ok := in.(*os.File)
	if !ok {
		return ctx, func() {}
	}
	fd := int(f.Fd())
	saved, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	if group, _ := unix.IoctlGetInt(fd, unix.TIOCGPGRP); err != nil || group != unix.Getpgrp() {
		return ctx, func() {}
	}
	keys := *saved
	keys.Lflag &^= unix.ICANON | unix.ECHO
	keys.Cc[unix.VMIN], keys.Cc[unix.VTIME] = 1, 0
	_ = unix.IoctlSetTermios(fd, unix.TCSETS, &keys) // otherwise the key needs Enter
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		for key := make([]byte, 1); ctx.Err() == nil; {
			if _, err := f.Read(key); err != nil {
				return
			}
			if key[0] == 'q' || key[0] == 'Q' {
				cancel()
			}
		}
	}()
	return ctx, func() {
		cancel()
		_ = unix.IoctlSetTermios(fd, unix.TCSETS, saved) // it fails only if the terminal is gone
	}
}
