package cli

import (
	"cmp"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// terminalHeight returns 0 unless w is a terminal that can be redrawn.
func terminalHeight(w io.Writer) int {
	f, ok := w.(*os.File)
	if !ok || os.Getenv("TERM") == "dumb" {
		return 0
	}
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0
	}
	return cmp.Or(int(size.Row), 24) // a serial console has no size
}

// drawScreen replaces a terminal's contents, and cuts long lines. It leaves no mode set,
// so the program can end at any time.
func drawScreen(w io.Writer, text string) {
	const home, clearLine, clearBelow, noWrap, wrap = "\x1b[H", "\x1b[K", "\x1b[J", "\x1b[?7l", "\x1b[?7h"
	_, _ = io.WriteString(w, noWrap+home+strings.ReplaceAll(text, "\n", clearLine+"\n")+clearBelow+wrap) // a closed terminal sends SIGHUP
}
