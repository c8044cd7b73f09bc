package main

import (
	"bufio"
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

func vcenterConnectCommand(a *app) *cobra.Command {
	var passwordFile, caFile string
	q := &adminv1.ConnectVCenterRequest{}
	c := &cobra.Command{
		Use: "connect ADDRESS --user NAME", Short: "connect the site to vCenter, or change the connection", Args: args("ADDRESS"),
		Long: `Run it as root on a node. Every node needs the program redoubt-vcenter.

It logs in and checks the user's privileges before it stores anything. If the node does not trust vCenter's
certificate, the error shows its fingerprint. The password is asked for on a terminal, and otherwise read from
--password-file or standard input.`,
		Example: `  redoubt vcenter connect vcenter.example.com --user redoubt@vsphere.local --ca-file vmca.pem`,
		RunE: a.runE(func(c *cobra.Command, args []string) (err error) {
			switch {
			case q.User == "":
				return usage(c, "for example: --user redoubt@vsphere.local", "--user is missing")
			case caFile == "-":
				return usage(c, "save the CA's certificate in a file", "--ca-file cannot read standard input")
			}
			if q.Address, err = vcenter.ParseAddress(args[0]); err != nil {
				return err
			}
			if caFile != "" {
				if q.Ca, err = readCA(c, caFile); err != nil {
					return &redoubt.Error{Op: "read the CA's certificate in", Object: caFile, Err: err}
				}
			}
			if q.Password, err = readPassword(c, passwordFile, "Password of "+q.User+": "); err != nil {
				return &redoubt.Error{Op: "read the password", Err: err, Hint: "give the name of a file that holds it with --password-file"} // The name may be the password.
			}
			return askAndShow(c.Context(), a, (*admin.Client).ConnectVCenter, q, func(w io.Writer, r *adminv1.ConnectVCenterResponse) {
				printVCenter(w, r.Vcenter, r.Matches)
			})
		}),
	}
	f := c.Flags()
	f.StringVar(&q.User, "user", "", "log in with this `NAME`")
	f.StringVar(&passwordFile, "password-file", "-", "`FILE` with the user's password; - is standard input")
	f.StringVar(&q.Fingerprint, "fingerprint", "", "accept only the certificate with this `SHA256` fingerprint")
	f.StringVar(&caFile, "ca-file", "", "`FILE` with the CA that signed vCenter's certificate")
	f.BoolVar(&q.AllowMissingPrivileges, "allow-missing-privileges", false, "connect even if the user cannot control VMs")
	c.MarkFlagsMutuallyExclusive("fingerprint", "ca-file")
	return c
}

// readCA returns a certificate file as PEM. Browsers and Windows also save them as DER.
func readCA(c *cobra.Command, file string) ([]byte, error) {
	text, err := readTextFile(c, file)
	if err != nil {
		der, _ := os.ReadFile(file) // err already has the cause
		if _, err := x509.ParseCertificate(der); err == nil {
			return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), nil
		}
	}
	return []byte(text), err
}

// readPassword is readTextFile, except that it prompts on a terminal and hides what is typed.
func readPassword(c *cobra.Command, file, prompt string) (string, error) {
	terminal := int(os.Stdin.Fd())
	saved, err := unix.IoctlGetTermios(terminal, unix.TCGETS)
	if file != "-" || err != nil {
		return readTextFile(c, file)
	}
	hidden := *saved
	hidden.Lflag = hidden.Lflag&^unix.ECHO | unix.ECHONL
	if err := unix.IoctlSetTermios(terminal, unix.TCSETS, &hidden); err != nil {
		return "", err
	}
	defer func() { _ = unix.IoctlSetTermios(terminal, unix.TCSETS, saved) }() // It fails only if the terminal is gone.
	fmt.Fprint(c.ErrOrStderr(), prompt)
	typed := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(os.Stdin).ReadString('\n') // The node refuses an empty password.
		typed <- strings.TrimRight(line, "\r\n")
	}()
	select {
	case password := <-typed:
		return password, nil
	case <-c.Context().Done():
		return "", context.Cause(c.Context())
	}
}
