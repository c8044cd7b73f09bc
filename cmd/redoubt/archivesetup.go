package main

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// archiveSetup holds the flags of archive setup.
type archiveSetup struct {
	bucket                                 bucketFlags
	key, maxKeep, verifyEvery, rate, class string
}

func archiveSetupCommand(a *app) *cobra.Command {
	var s archiveSetup
	c := &cobra.Command{
		Use: "setup", Short: "make a bucket with Object Lock or a folder the site's archive, or change its credentials or limits", Args: args(),
		Long: `The node tests that the server enforces Object Lock, and stores the credentials encrypted. Every node must be
able to reach the bucket. The site needs a recovery key, which is all that opens the archive if the site is lost.
A folder has no lock, and every node must have the same one mounted at that path.

Run the command again with the same URL to replace the credentials. Options that you omit keep their values.
If groups depend on the archive, another URL, a shorter lock or less verification waits for the site's delay.`,
		Example: "  redoubt archive setup --bucket https://s3.example.org/vault --credentials s3.ini",
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			r, err := s.request(c)
			if err != nil {
				return err
			}
			out, err := ask(c.Context(), a, (*admin.Client).SetArchive, r)
			if err != nil {
				return err
			}
			if out.Held != nil {
				return a.show(out, func(w io.Writer) {
					fmt.Fprintf(w, "the archive stays as it is until request %s has run\n", out.Held.Id)
				})
			}
			if int(out.OtherArchives) != len(r.OtherArchiveKeys) || r.Addressing+r.StorageClass != "" && out.MonthlyCost == nil {
				return ignoredByNode("--addressing, --storage-class, and all but the newest archive of --key")
			}
			return a.show(out, func(w io.Writer) { printArchiveSetup(w, out) })
		}),
	}
	f := c.Flags()
	s.bucket.add(f)
	f.BoolVar(&s.bucket.stored, "keep-credentials", false, "use the credentials that the site has for this bucket")
	f.StringVar(&s.key, "key", "", "continue the archive of an earlier site, whose recovery key is in this `FILE`; the recovery key is not sent to the node")
	f.StringVar(&s.class, "storage-class", "", "storage `CLASS` of the data, such as STANDARD_IA (default: that of the bucket)")
	f.StringVar(&s.maxKeep, "max-keep", "", "longest `PERIOD` for which a policy or an operator may lock a point (at first 400d)")
	f.StringVar(&s.verifyEvery, "verify-every", "", "`PERIOD` in which each group's newest point is read back, a share each day; 0s means never (at first 30d)")
	f.StringVar(&s.rate, "rate", "", "`SIZE` of the data that each node may archive or verify in a second (at first 64MiB)")
	c.MarkFlagsMutuallyExclusive("keep-credentials", "credentials")
	c.MarkFlagsMutuallyExclusive("keep-credentials", "key")
	return c
}

// ignoredByNode is the error for a node that has not confirmed an option. Such a node is older than
// 0.6.0, and may be running still because its upgrade was refused.
func ignoredByNode(what string) error {
	return &redoubt.Error{Op: "complete the command", Err: fmt.Errorf("the node has an older version, which ignores %s: %w", what, redoubt.ErrState), Hint: "upgrade all nodes, and repeat the command"}
}

func printArchiveSetup(w io.Writer, r *adminv1.SetArchiveResponse) {
	if r.Archive.Folder {
		fmt.Fprintln(w, "the archive is set up")
	} else {
		fmt.Fprintln(w, "the server enforces Object Lock, and the archive is set up")
	}
	printArchive(w, r.Archive)
	if c := r.MonthlyCost; c != nil && !r.Archive.Folder {
		fmt.Fprintf(w, "monthly cost: about %d requests and %s of downloads for %s of full disks, plus the upload of changes; a longer --verify-every lowers it\n",
			(c.Requests+50)/100*100, iec(c.DownloadedBytes), iec(c.DiskBytes))
		if c.AssumedSchedule != "" {
			fmt.Fprintf(w, "this estimate assumes the schedule %q for all groups\n", c.AssumedSchedule)
		}
	}
	fmt.Fprintln(w, "to choose what is archived, add a key such as \"archive: {keep_daily: 14, keep_monthly: 12}\" to a policy")
}

func (s *archiveSetup) request(c *cobra.Command) (*adminv1.SetArchiveRequest, error) {
	bucket, err := s.bucket.config()
	if err != nil {
		return nil, err
	}
	r := &adminv1.SetArchiveRequest{Url: bucket.URL, Region: bucket.Region, Ca: bucket.CA, Addressing: bucket.Addressing, StorageClass: s.class, KeepCredentials: s.bucket.stored,
		AccessKey: bucket.Credentials.AccessKey, SecretKey: bucket.Credentials.SecretKey, SessionToken: bucket.Credentials.SessionToken}
	if r.MaxKeep, err = optionalSpan(s.maxKeep); err != nil {
		return nil, err
	}
	if r.VerifyEvery, err = optionalSpan(s.verifyEvery); err != nil {
		return nil, err
	}
	if s.rate != "" {
		rate, err := config.ParseSize(s.rate)
		if err != nil || rate == 0 {
			return nil, usage(c, "write a size such as 20MiB", "--rate %q is not valid", s.rate)
		}
		r.Rate = uint64(rate)
	}
	if s.key != "" {
		r.ArchiveKey, r.OtherArchiveKeys, err = archiveKeys(c, bucket, s.key)
	}
	return r, err
}

// archiveKeys returns the keys of the archives that a recovery key opens: that of the one that was
// written last, and the others.
func archiveKeys(c *cobra.Command, bucket archive.Config, keyFile string) (newest []byte, others [][]byte, _ error) {
	id, err := readKey(c, keyFile)
	if err != nil {
		return nil, nil, err
	}
	b, err := archive.Connect(bucket)
	if err != nil {
		return nil, nil, err
	}
	defer b.Close()
	keys, err := archive.Keys(c.Context(), b, id)
	if err != nil {
		return nil, nil, err
	}
	chosen, written := keys[0], time.Time{}
	for _, key := range keys {
		points, err := archive.New(b, key).Points(c.Context(), "")
		if err != nil && !errors.Is(err, redoubt.ErrCorrupt) {
			return nil, nil, err
		}
		for _, p := range points {
			if p.Archived.After(written) {
				chosen, written = key, p.Archived
			}
		}
	}
	for _, key := range keys {
		if key != chosen {
			others = append(others, key[:])
		}
	}
	return chosen[:], others, nil
}
