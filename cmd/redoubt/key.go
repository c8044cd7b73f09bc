package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/safeguard/keyring"
)

func keyCommand(a *app) *cobra.Command {
	return parent("key", "manage encryption at rest and the recovery key", keyStatus(a), keyInit(a), keyVerify(a), keyRotate(a), keyGenerate(a))
}

// readKey reads the key that --key names. A key is never an argument, which other users could see.
func readKey(c *cobra.Command, path string) (id secret.Identity, err error) {
	if _, err := secret.ParseIdentity([]byte(path)); err == nil || errors.Is(err, secret.ErrFIPS) {
		return id, usage(c, "save the key in a file, or use --key - and enter it", "--key takes the name of a file, not the key itself")
	}
	if path == "-" {
		id, err = keyring.ReadKey(c.InOrStdin())
	} else {
		id, err = keyring.ReadKeyFile(path)
	}
	if errors.Is(err, secret.ErrFIPS) {
		return id, &redoubt.Error{Op: "read a key from", Object: path, Err: err, Hint: secret.FIPSHint}
	}
	if err != nil {
		return id, &redoubt.Error{Op: "read a key from", Object: path, Err: err, Hint: "give a file that contains the line AGE-SECRET-KEY-1..., or - for standard input"}
	}
	return id, nil
}

// recoveryPage is the printable form of a recovery key. readKey reads it back.
func recoveryPage(id secret.Identity) string {
	return fmt.Sprintf(`Redoubt recovery key, fingerprint %s:
  %s

The key is shown only once. Print it or save it away from both sites: it decrypts stored data if the
nodes' own keys are lost. Then check your copy with: redoubt key verify --key FILE
`, id.Recipient().Fingerprint(), id.Text())
}

// createRecoveryKey makes a key, has send register its public half, and prints it.
func (a *app) createRecoveryKey(note string, send func(*adminv1.NewRecoveryKey) error) error {
	id, err := secret.NewIdentity()
	if err != nil {
		return err
	}
	r := id.Recipient()
	if err := send(&adminv1.NewRecoveryKey{PublicKey: r.Public, Proof: r.Proof[:]}); err != nil {
		return err
	}
	if a.json {
		err = a.printJSON(map[string]string{"recovery_key": id.Text(), "fingerprint": r.Fingerprint()})
	} else {
		_, err = io.WriteString(a.out, recoveryPage(id))
		fmt.Fprintln(a.err, "note:", note)
	}
	if err != nil {
		return &redoubt.Error{Op: "print the recovery key", Err: err, Hint: "create another one on a node with: redoubt key rotate --lost"}
	}
	return nil
}

// unwrapSiteKey uses the recovery key in a file on this computer, so that it is never sent.
func (a *app) unwrapSiteKey(c *cobra.Command, path string) (siteKey []byte, public string, _ error) {
	id, err := readKey(c, path)
	if err != nil {
		return nil, "", err
	}
	r, err := ask(c.Context(), a, (*admin.Client).GetKeys, &adminv1.GetKeysRequest{ThisNode: true})
	if err != nil {
		return nil, "", err
	}
	if r.Recovery == nil {
		return nil, "", keyring.ErrNoRecoveryKey
	}
	key, err := keyring.Unwrap(id, keyring.Wrapped{Public: r.Recovery.PublicKey, File: r.Recovery.Wrapped},
		keyring.Wrapped{Public: r.Pending.GetPublicKey(), File: r.Pending.GetWrapped()})
	if errors.Is(err, secret.ErrWrongKey) {
		err = fmt.Errorf("its fingerprint is %s, but the site's recovery key has %s: %w", id.Recipient().Fingerprint(), r.Recovery.Fingerprint, err)
	}
	if err != nil {
		return nil, "", &redoubt.Error{Op: "use the key in", Object: path, Err: err,
			Hint: "use the newest recovery key of this site; if it is lost, run this as root on a node: redoubt key rotate --lost"}
	}
	return key[:], id.Recipient().Public, nil
}

func keyStatus(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "show the recovery key's state, and how much stored data is encrypted", Args: args(),
		Long: `Lists each node's stored data by key, and any problem with its key file. The command exits with 5 if a
node reports that it lacks the site's keys.`,
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).GetKeys, &adminv1.GetKeysRequest{})
			if err != nil {
				return err
			}
			return cmp.Or(a.show(r, func(w io.Writer) { printKeys(w, r) }), missingKeys(r.Nodes))
		}),
	}
}

// missingKeys returns an error if any of the nodes lacks the site's keys.
func missingKeys(nodes []*adminv1.NodeKeys) error {
	var names []string
	for _, n := range nodes {
		if n.KeyMissing {
			names = append(names, n.Node)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return &redoubt.Error{Op: "use the site's keys on", Object: strings.Join(names, ", "), Err: secret.ErrNoKey, Hint: "follow the hint that is shown for each of these nodes"}
}

func printKeys(w io.Writer, r *adminv1.GetKeysResponse) {
	encryption, verified, pending := "off; to turn it on, run: redoubt key init", stamp(r.Verified), ""
	if r.Encrypt {
		encryption = fmt.Sprintf("on, key generation %d", r.Generations)
	}
	if r.Recovery != nil && r.Verified == nil {
		verified = "never; run: redoubt key verify --key FILE"
	}
	if r.Pending != nil {
		pending = r.Pending.Fingerprint + "; to complete the rotation, run: redoubt key verify --key FILE"
	}
	fields(w, "encryption", encryption, "recovery key", r.Recovery.GetFingerprint(), "created", stamp(r.Created), "verified", verified, "new recovery key", pending)
	fmt.Fprintln(w)
	t := newTable(w, "NODE", "CURRENT KEY", "OLDER KEYS", "UNENCRYPTED")
	for _, n := range r.Nodes {
		if n.Answered {
			t.row(n.Node, iec(n.CurrentBytes), iec(n.OlderBytes), iec(n.UnencryptedBytes))
		} else {
			t.row(n.Node, "unknown", "unknown", "unknown")
		}
	}
	t.flush()
	if r.Encrypt && slices.ContainsFunc(r.Nodes, func(n *adminv1.NodeKeys) bool { return n.OlderBytes+n.UnencryptedBytes > 0 }) {
		fmt.Fprintln(w, "\nThe nodes are rewriting older data with the current key.")
	}
	for _, n := range r.Nodes {
		if n.Problem != "" {
			fmt.Fprintf(w, "\n%s: %s\nhint: %s\n", n.Node, n.Problem, n.Hint)
		}
	}
}

func keyInit(a *app) *cobra.Command {
	q := &adminv1.InitKeysRequest{}
	c := &cobra.Command{
		Use: "init", Short: "create the recovery key, and turn encryption on", Args: args(),
		Long: `Prints a new recovery key unless the site has one, and encrypts new data from now on. The nodes
rewrite their stored recovery points in the background. All nodes must have been upgraded first.
Encryption cannot be turned off again. "redoubt site init" does this for new sites.`,
		RunE: a.runE(func(c *cobra.Command, _ []string) error { return a.initKeys(c.Context(), q) }),
	}
	c.Flags().BoolVar(&q.NoEncrypt, "no-encrypt", false, "only create the recovery key, for an archive, and leave the nodes' data unencrypted")
	return c
}

func (a *app) initKeys(ctx context.Context, q *adminv1.InitKeysRequest) error {
	r, err := ask(ctx, a, (*admin.Client).GetKeys, &adminv1.GetKeysRequest{ThisNode: true})
	if err != nil {
		return err
	}
	note := "new data is encrypted; to see how much older data is not yet, run: redoubt key status"
	if q.NoEncrypt && !r.Encrypt {
		note = "the nodes' data stays unencrypted; to change that, run: redoubt key init"
	}
	if r.Recovery != nil {
		return askAndShow(ctx, a, (*admin.Client).InitKeys, q, func(w io.Writer, _ *adminv1.InitKeysResponse) {
			fmt.Fprintf(w, "The site keeps its recovery key %s, and %s\n", r.Recovery.Fingerprint, note)
		})
	}
	return a.createRecoveryKey(note, func(k *adminv1.NewRecoveryKey) error {
		q.Recovery = k
		_, err := ask(ctx, a, (*admin.Client).InitKeys, q)
		return err
	})
}

func keyVerify(a *app) *cobra.Command {
	var path string
	c := &cobra.Command{
		Use: "verify --key FILE", Short: "prove that a saved recovery key works", Args: args(),
		Long: `Unwraps the site's key with the recovery key, and has the node decrypt stored data with the result.
The recovery key does not leave this computer. Verifying a new key completes its rotation. Nodes
that have lost their key files get the site's keys back. If the site's archive cannot be checked, all this
still happens, but the command fails.`,
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			if path == "" {
				return usage(c, "give the file in which you saved the recovery key, or - to enter it", "--key is required")
			}
			siteKey, public, err := a.unwrapSiteKey(c, path)
			if err != nil {
				return err
			}
			q := &adminv1.VerifyRecoveryKeyRequest{PublicKey: public, SiteKey: siteKey}
			r, err := ask(c.Context(), a, (*admin.Client).VerifyRecoveryKey, q)
			if err != nil {
				return err
			}
			verdict := "works"
			if r.ArchiveError != "" {
				verdict, err = "works for the nodes", &redoubt.Error{Op: "check that the key opens the archive", Object: r.Archive, Err: redoubt.NewRemoteError(r.ArchiveError, redoubt.ErrUnavailable),
					Hint: "keep any previous recovery key, and repeat this command when the archive can be reached"}
			}
			return cmp.Or(a.show(r, func(w io.Writer) {
				sample := fmt.Sprintf("decrypted a sample of this node's shards (%d)", r.DecryptedShards)
				if r.DecryptedShards == 0 {
					sample = "this node has no encrypted data to test yet"
				}
				fmt.Fprintf(w, "Recovery key %s %s: it unwrapped the site's keys, and %s.\n", r.Fingerprint, verdict, sample)
				if r.Archive != "" && err == nil {
					fmt.Fprintf(w, "The archive in %s has a key file for it.\n", r.Archive)
				}
				if r.Rotated {
					fmt.Fprintln(w, "It has replaced the previous key. The nodes now rewrite their data; to follow that, run: redoubt key status")
				}
			}), err)
		}),
	}
	c.Flags().StringVar(&path, "key", "", "read the recovery key from `FILE`; - means standard input")
	return c
}

func keyRotate(a *app) *cobra.Command {
	var path string
	q := &adminv1.RotateKeysRequest{}
	c := &cobra.Command{
		Use: "rotate", Short: "replace the recovery key and the keys of all groups", Args: args(),
		Long: `Prints a new recovery key. Nothing else changes until "redoubt key verify" has proven that you saved
it. Then the old recovery key stops working, all groups get new keys, and the nodes rewrite their
stored recovery points in the background. Archives that the site no longer uses still need the old key.`,
		RunE: a.runE(func(c *cobra.Command, _ []string) (err error) {
			if (path != "") == q.Lost {
				return usage(c, "give the current recovery key with --key FILE; if it is lost, use --lost as root on a node", "either --key or --lost is required")
			}
			if !q.Lost {
				if q.SiteKey, _, err = a.unwrapSiteKey(c, path); err != nil {
					return err
				}
			}
			return a.createRecoveryKey("the current recovery key stays in use until the new one is verified", func(k *adminv1.NewRecoveryKey) error {
				q.Recovery = k
				_, err := ask(c.Context(), a, (*admin.Client).RotateKeys, q)
				return err
			})
		}),
	}
	c.Flags().StringVar(&path, "key", "", "read the current recovery key from `FILE`; - means standard input")
	c.Flags().BoolVar(&q.Lost, "lost", false, "do without the current recovery key; works only on a node's local socket")
	return c
}

func keyGenerate(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "generate FILE", Short: "create a key file for a node", Args: args("FILE"),
		Long: `Writes a new key for target.key_file, to replace a lost one or to move a node's key to another device.
Mount that device first. The command needs no daemon, and never replaces a file. A node that uses
the new file gets the site's keys from another node, or from "redoubt key verify".`,
		RunE: a.runE(func(_ *cobra.Command, v []string) error {
			if _, err := keyring.CreateKeyFile(v[0]); err != nil {
				return &redoubt.Error{Op: "create the key file", Object: v[0], Err: err, Hint: "name a new file in an existing directory that you can write to"}
			}
			if a.json {
				return a.printJSON(map[string]string{"key_file": v[0]})
			}
			_, err := fmt.Fprintf(a.out, "Created %s. Once the node uses it, another node supplies the site's keys.\nIf no other node has them, run: redoubt key verify --key RECOVERY_KEY_FILE\n", v[0])
			return err
		}),
	}
}
