package cli

import (
	"fmt"
	"io"
	"os"
	"sync"
)

// Console prints lines to a terminal or file. On a terminal, it can also keep a status line below
// them. All methods may be called concurrently.
type Console struct {
	// Fixed after construction.
	out      io.Writer
	terminal bool

	mu sync.Mutex

	// Guarded by mu.
	status string // the status line; "" shows none
}

// NewConsole returns a Console that writes to f.
func NewConsole(f *os.File) *Console { return &Console{out: f, terminal: Terminal(f)} }

// clearLine moves the cursor to the beginning of the line and clears it (ECMA-48).
const clearLine = "\r\x1b[K"

// Terminal reports whether the Console writes to a terminal. It shows a status line only on a terminal.
func (c *Console) Terminal() bool { return c.terminal }

// Println prints a line above the status line. On a terminal, control characters in it are escaped.
func (c *Console) Println(line string) {
	if c.terminal {
		line = Visible(line)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.status != "" {
		fmt.Fprint(c.out, clearLine)
	}
	fmt.Fprintln(c.out, line)
	fmt.Fprint(c.out, c.status) // again, below the new line
}

// SetStatus replaces the status line; "" removes it. Without a terminal it does nothing.
func (c *Console) SetStatus(status string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.terminal || status == c.status {
		return
	}
	c.status = status
	fmt.Fprint(c.out, clearLine, status)
}
