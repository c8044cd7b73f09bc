// Redoubt-vcenter performs one operation on a VMware vCenter for redoubtd. Package vcenter describes
// its input and output.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/redoubt-dr/redoubt/internal/base/version"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
	"github.com/redoubt-dr/redoubt/internal/vcenter/vsphere"
)

func main() {
	switch {
	case len(os.Args) == 2 && os.Args[1] == "--version":
		fmt.Println(vcenter.ProgramName, version.String())
	case len(os.Args) > 1:
		fmt.Fprintln(os.Stderr, `redoubtd runs this program to talk to vCenter; see "redoubt vcenter --help"`)
		os.Exit(2)
	case !vsphere.Serve(context.Background(), os.Stdin, os.Stdout):
		os.Exit(1)
	}
}
