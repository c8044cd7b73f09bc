package archive

import (
	"context"
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	searchTime     = 20 * time.Second
	searchListings = 300
)

// keyFileName matches the full name of a key file under any prefix.
var keyFileName = regexp.MustCompile(`(^|/)keys/[0-9a-f]{16}-[0-9a-f]{16}-[0-9a-f]{16}$`)

// searchHint returns the advice for a URL that has no archive.
func (b *Bucket) searchHint(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	switch urls := b.findArchives(ctx); {
	case len(urls) > 0:
		return fmt.Sprintf("give --bucket one of the archives that were found: %q", urls[:min(len(urls), 10)])
	case IsFolder(b.url):
		return "check the path, and that its file system is mounted"
	}
	return "check the URL, including the prefix after the bucket's name"
}

// search returns the prefixes that have key files, shortest first. children returns the full names
// directly under a prefix; those of further prefixes end in a slash.
func search(ctx context.Context, children func(prefix string) []string) (found []string) {
	queue := []string{""}
	for i := 0; i < min(len(queue), searchListings) && ctx.Err() == nil; i++ {
		names, keys := children(queue[i]), queue[i]+keyPrefix
		if slices.Contains(names, keys) && slices.ContainsFunc(children(keys), keyFileName.MatchString) {
			found = append(found, queue[i])
			continue
		}
		queue = append(queue, slices.DeleteFunc(names, func(name string) bool { return name == queue[i] || !strings.HasSuffix(name, "/") })...)
	}
	return found
}

// findArchives looks for archives under other prefixes. It skips what it cannot list.
func (b *s3Bucket) findArchives(ctx context.Context) []string {
	found := search(ctx, func(prefix string) (names []string) {
		for v := range b.s3.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: prefix, WithVersions: true}) {
			if v.Err != nil || len(names) == listPage {
				break
			}
			names = append(names, v.Key)
		}
		return names
	})
	for i, prefix := range found {
		u := b.s3.EndpointURL()
		u.Path = path.Join("/", b.name, prefix)
		found[i] = u.String()
	}
	return found
}

func (f *folder) findArchives(ctx context.Context) []string {
	found := search(ctx, func(prefix string) (names []string) {
		entries, _ := os.ReadDir(path.Join(f.url, prefix))
		for _, e := range entries {
			if names = append(names, prefix+e.Name()); e.IsDir() {
				names[len(names)-1] += "/"
			}
		}
		return names
	})
	for i, prefix := range found {
		found[i] = path.Join(f.url, prefix)
	}
	return found
}
