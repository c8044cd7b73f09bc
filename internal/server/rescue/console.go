package rescue

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// Console shows the same dialogue on several terminals, and takes each answer from any of them.
type Console struct {
	terminals []io.ReadWriter
	lines     chan string
	last      string // the last text that was printed
}

// NewConsole reads from each terminal until that fails.
func NewConsole(terminals ...io.ReadWriter) *Console {
	c := &Console{terminals: terminals, lines: make(chan string, 256)}
	for _, t := range terminals {
		go func() {
			for s := bufio.NewScanner(t); s.Scan(); {
				c.lines <- strings.TrimSpace(s.Text())
			}
		}()
	}
	return c
}

func (c *Console) write(text string) {
	c.last = text
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = vm.Printable(lines[i])
	}
	for _, t := range c.terminals {
		_, _ = io.WriteString(t, strings.Join(lines, "\n")) // another terminal may work
	}
}

// print leaves out a repetition of the last text.
func (c *Console) print(format string, v ...any) {
	if text := fmt.Sprintf(format+"\n", v...); text != c.last {
		c.write(text)
	}
}

func (c *Console) printError(err error) {
	text := errtext.Describe(err)
	if hint := redoubt.Hint(err); hint != "" {
		text += "\nhint: " + hint
	}
	c.print("error: %s", text)
}

// ask ignores what was typed before the question. Its only error is that of ctx.
func (c *Console) ask(ctx context.Context, question string) (string, error) {
	for len(c.lines) > 0 {
		<-c.lines
	}
	c.write(question + "\n> ")
	select {
	case line := <-c.lines:
		return line, nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}
