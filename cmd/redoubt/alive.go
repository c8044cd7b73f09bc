package main

import (
	"fmt"
	"os"
)

// warn says on stderr what an operator may not have meant. It stands in the answer
// for scripts, too.
func (a *app) warn(warnings []string) {
	for _, w := range warnings {
		fmt.Fprintln(a.err, "warning: "+oneLine(w))
	}
}

// interactive reports whether there is a person to ask.
func (a *app) interactive() bool {
	_, ok := terminalOf(a.err)
	return ok && isTerminal(os.Stdin)
}
