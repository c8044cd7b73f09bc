package archive

import (
	"context"
	"fmt"
	"io/fs"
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
	if urls := b.findArchives(ctx); len(urls) > 0 {
		return fmt.Sprintf("give --bucket one of the archives that were found: %q", urls[:min(len(urls), 10)])
	}
	if IsFolder(b.url) {
		return `give the path of the folder that contains "keys", and check that its file system is mounted`
	}
	return "check the URL, including the prefix after the bucket's name"
}

// findArchives looks for key files under all prefixes, shortest first. It skips what it cannot list.
func (b *s3Bucket) findArchives(ctx context.Context) (urls []string) {
	children := func(prefix string) (names []string) {
		for v := range b.s3.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: prefix, WithVersions: true}) {
			if v.Err != nil || len(names) == listPage {
				break
			}
			names = append(names, v.Key)
		}
		return names
	}
	queue := []string{""}
	for i := 0; i < min(len(queue), searchListings) && ctx.Err() == nil; i++ {
		names, keys := children(queue[i]), queue[i]+keyPrefix
		if slices.Contains(names, keys) && slices.ContainsFunc(children(keys), keyFileName.MatchString) {
			u := b.s3.EndpointURL()
			u.Path = path.Join("/", b.name, queue[i])
			urls = append(urls, u.String())
			continue
		}
		queue = append(queue, slices.DeleteFunc(names, func(name string) bool { return name == queue[i] || !strings.HasSuffix(name, "/") })...)
	}
	return urls
}

// findArchives looks three levels down.
func (f *folder) findArchives(ctx context.Context) []string {
	r, _ := f.call(ctx, folderRequest{Action: searchFolder, Op: "search"})
	return r.URLs
}

func (f *folder) search(root *os.Root) (urls []string) {
	for depth := 1; depth <= 3 && urls == nil; depth++ {
		names, _ := fs.Glob(root.FS(), strings.Repeat("*/", depth)+keyPrefix+"*") // the pattern is valid
		for _, name := range names {
			if keyFileName.MatchString(name) {
				urls = append(urls, path.Join(f.url, name, "../.."))
			}
		}
	}
	return slices.Compact(urls)
}
