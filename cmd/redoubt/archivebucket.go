package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/archive/recovery"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/timeline"
)

// bucketFlags say how to reach a bucket. Credentials are never on the command line, where other users could see them.
type bucketFlags struct {
	url, credentials, region, ca, addressing string
	stored                                   bool // the site has the credentials
}

func (b *bucketFlags) add(f *pflag.FlagSet) {
	f.StringVar(&b.url, "bucket", os.Getenv("REDOUBT_BUCKET"), "`URL` of the bucket: https://HOST/BUCKET[/PREFIX], or the path of a folder, starting with / or ./; also read from REDOUBT_BUCKET")
	f.StringVar(&b.credentials, "credentials", "", "`FILE` in the format of ~/.aws/credentials (default: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY)")
	f.StringVar(&b.region, "region", "", "region of the bucket (default: ask the server)")
	f.StringVar(&b.addressing, "addressing", "", "`STYLE` of requests: path, host (the bucket is part of the host name) or auto, the default")
	f.StringVar(&b.ca, "ca", "", "`FILE` with the certificate of the server's private certificate authority")
}

func (b *bucketFlags) config() (c archive.Config, err error) {
	if c.URL, c.Region, c.Addressing = b.url, b.region, b.addressing; b.url == "" {
		return c, &redoubt.Error{Op: "use the bucket", Err: fmt.Errorf("--bucket is missing: %w", redoubt.ErrInvalid), Hint: "add --bucket https://HOST/BUCKET"}
	}
	if path := strings.TrimPrefix(b.url, "file://"); archive.IsFolder(path) || strings.HasPrefix(path, ".") {
		c.URL, err = filepath.Abs(path)
		return c, err
	} else if !strings.Contains(path, "://") {
		return c, &redoubt.Error{Op: "use the bucket", Err: fmt.Errorf("--bucket must start with https://, http:// or /: %w", redoubt.ErrInvalid),
			Hint: "write a bucket as https://HOST/BUCKET, and a folder as its absolute path"}
	}
	if b.ca != "" {
		if c.CA, err = os.ReadFile(b.ca); err != nil {
			return c, &redoubt.Error{Op: "read the certificate of --ca", Err: err}
		}
	}
	if !b.stored {
		c.Credentials, err = archive.LoadCredentials(b.credentials)
	}
	return c, err
}

// bucketCommand is what the commands share that read an archive without a site.
type bucketCommand struct {
	*app
	flags     bucketFlags
	key, at   string
	atOmitted bool   // the user has not chosen a point
	retryFor  string // empty if the command lacks the flag
	bucket    *archive.Bucket
	id        secret.Identity
}

// define adds the shared flags to c, and makes it call run with the bucket and the key.
func (b *bucketCommand) define(c *cobra.Command, run func(c *cobra.Command, args []string) error) *cobra.Command {
	b.flags.add(c.Flags())
	c.Flags().StringVar(&b.key, "key", "", "`FILE` with the site's recovery key; - means standard input")
	c.RunE = b.runE(func(c *cobra.Command, args []string) error {
		b.atOmitted = !c.Flags().Changed("at")
		if b.key == "" {
			return usage(c, "save the site's recovery key in a file, and name that file with --key", "--key is missing")
		}
		config, err := b.flags.config()
		if err != nil {
			return err
		}
		if b.id, err = readKey(c, b.key); err != nil {
			return err
		}
		if b.bucket, err = archive.Connect(config); err != nil {
			return err
		}
		defer b.bucket.Close()
		return run(c, args)
	})
	return c
}

func (b *bucketCommand) atFlag(f *pflag.FlagSet) {
	b.at = "latest"
	timeFlag(f, &b.at, groupPoint, "at", `archived point to use: latest, latest-app, latest-clean, the newest one before a time such as "yesterday 14:00", EPOCH:LSN or bookmark:NAME`)
}

func (b *bucketCommand) retryFlag(f *pflag.FlagSet) {
	f.StringVar(&b.retryFor, "retry-for", "1h", "`PERIOD` for which a failed download is repeated")
}

// outlastOutages applies --retry-for. It follows the first requests, so that a wrong URL fails early.
func (b *bucketCommand) outlastOutages() error {
	limit, err := optionalSpan(b.retryFor)
	if limit == nil || err != nil {
		return err
	}
	var mu sync.Mutex
	var shown time.Time
	b.bucket.RetryFor(limit.AsDuration(), func(err error) {
		mu.Lock()
		defer mu.Unlock()
		if b.showsWaits() && time.Since(shown) > 30*time.Second {
			shown = time.Now()
			b.warn([]string{fmt.Sprintf("retrying for up to %s: %v", b.retryFor, err)})
		}
	})
	return nil
}

// list returns the points of a group, or of all. With redoubt.ErrCorrupt, it returns those that are intact.
func (b *bucketCommand) list(ctx context.Context, group string) ([]recovery.Point, error) {
	if b.showsWaits() {
		shown := make(chan struct{})
		slow := time.AfterFunc(waitInterval, func() {
			defer close(shown)
			fmt.Fprintf(b.err, "waiting for the list of points from %s\n", b.bucket)
		})
		defer func() {
			if !slow.Stop() {
				<-shown
			}
		}()
	}
	points, err := recovery.List(ctx, b.bucket, b.id, redoubt.GroupID(group))
	if err == nil && len(points) == 0 && group != "" {
		err = &redoubt.Error{Op: "find archived points of", Object: group, Err: redoubt.ErrNotFound, Hint: "to list all groups, name none with redoubt archive points"}
	}
	return points, err
}

// chooseForProduction is choose for disks that will be put to use. It does not fall back on the newest
// point if ransomware may have encrypted that.
func (b *bucketCommand) chooseForProduction(ctx context.Context, group string) (recovery.Point, error) {
	p, err := b.choose(ctx, group)
	if err == nil && b.atOmitted && p.Suspect {
		err = &redoubt.Error{Op: "choose a point of", Object: group, Err: fmt.Errorf("the newest archived point is suspect, so --at is required: %w", redoubt.ErrState),
			Hint: "add --at latest-clean for the newest point from before the attack, or --at latest to use this one anyway"}
	}
	return p, err
}

// choose returns the point of a group that --at selects.
func (b *bucketCommand) choose(ctx context.Context, group string) (recovery.Point, error) {
	spec, err := timeline.ParsePoint(b.at)
	if err != nil {
		return recovery.Point{}, err
	}
	points, err := b.list(ctx, group)
	if errors.Is(err, redoubt.ErrCorrupt) && len(points) > 0 {
		b.warn([]string{"a point cannot be read and is left out: " + err.Error()})
	} else if err != nil {
		return recovery.Point{}, err
	}
	p, err := recovery.Choose(points, spec)
	if err != nil {
		return p, &redoubt.Error{Op: "choose a point of", Object: group, Err: err, Hint: "give --at a position or time that is listed by redoubt archive points"}
	}
	b.warn(recovery.Warnings(points, spec, p))
	return p, b.outlastOutages()
}
