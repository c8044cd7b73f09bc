package archive

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/csv"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/redoubt-dr/redoubt"
)

// Credentials give access to a bucket.
type Credentials struct {
	AccessKey    string `json:"access_key"`
	SecretKey    string `json:"secret_key"`
	SessionToken string `json:"session_token,omitempty"`
}

// Format keeps the credentials out of logs and error messages.
func (Credentials) Format(f fmt.State, _ rune) { fmt.Fprint(f, "[secret]") }

// LoadCredentials reads the profile $AWS_PROFILE, or "default", from a file in the format of
// ~/.aws/credentials. It also accepts "export" lines, and the CSV file of the AWS console. Without a
// file, it reads the AWS_* environment variables. Unlike minio-go's providers, it never runs a program
// or contacts a service.
func LoadCredentials(file string) (Credentials, error) {
	get, where := os.Getenv, "the environment"
	if file != "" {
		text, err := os.ReadFile(file)
		if err != nil {
			return Credentials{}, &redoubt.Error{Op: "read the bucket's credentials", Err: err}
		}
		profile := cmp.Or(os.Getenv("AWS_PROFILE"), "default")
		lines := strings.FieldsFunc(strings.TrimPrefix(string(text), "\ufeff"), func(r rune) bool { return r == '\n' || r == '\r' })
		values := parseConsoleFile(lines)
		if values == nil {
			values = parseProfile(lines, profile)
		}
		get, where = func(key string) string { return values[key] }, fmt.Sprintf("section [%s] of %s", profile, file)
	}
	c := Credentials{get("AWS_ACCESS_KEY_ID"), get("AWS_SECRET_ACCESS_KEY"), get("AWS_SESSION_TOKEN")}
	if c.AccessKey == "" || c.SecretKey == "" {
		return Credentials{}, &redoubt.Error{Op: "read the bucket's credentials", Err: fmt.Errorf("%s lacks the access key or the secret key: %w", where, redoubt.ErrInvalid),
			Hint: "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use --credentials with a UTF-8 file that has aws_access_key_id and aws_secret_access_key under [default]; " +
				"to use another section, set AWS_PROFILE to its name"}
	}
	return c, nil
}

// parseConsoleFile returns the keys in a CSV file with a header and one row, or nil for any other file.
func parseConsoleFile(lines []string) map[string]string {
	rows, err := csv.NewReader(strings.NewReader(strings.Join(lines, "\n"))).ReadAll()
	if err != nil || len(rows) != 2 {
		return nil
	}
	id, key := slices.Index(rows[0], "Access key ID"), slices.Index(rows[0], "Secret access key")
	if id < 0 || key < 0 {
		return nil
	}
	return map[string]string{"AWS_ACCESS_KEY_ID": rows[1][id], "AWS_SECRET_ACCESS_KEY": rows[1][key]}
}

// parseProfile returns the values in one section of an INI file, by their keys in upper case.
func parseProfile(lines []string, profile string) map[string]string {
	values, section := map[string]string{}, "default"
	for _, line := range lines {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "["); ok {
			name, _, _ = strings.Cut(name, "]")
			section = strings.TrimPrefix(strings.TrimSpace(name), "profile ")
		} else if key, value, _ := strings.Cut(strings.TrimPrefix(line, "export "), "="); section == profile && strings.TrimSpace(value) != "" {
			values[strings.ToUpper(strings.TrimSpace(key))] = strings.Trim(strings.Fields(value)[0], `"'`)
		}
	}
	return values
}

// Config says how to reach a bucket.
type Config struct {
	URL         string // https://HOST[:PORT]/BUCKET[/PREFIX], or the absolute path of a folder
	Region      string // if empty, the server is asked
	CA          []byte // PEM certificates to trust instead of the system's
	Credentials Credentials
	Attempts    int           // of each request; 10 by default
	Stall       time.Duration // without traffic, after which an attempt fails; a minute by default

	Addressing   string  // where requests name the bucket: "path", "host", or "auto", which is the default
	StorageClass string  // of new objects; if empty, the server chooses
	FolderID     string  // what Prepare returned; without it, a folder can only be read
	Helper       *Helper // accesses a folder; if nil, this process does

	Dial func(ctx context.Context, address string) (net.Conn, error) // nil means TCP
}

// IsFolder reports whether a Config.URL names a folder. Nothing in a folder is locked.
func IsFolder(url string) bool { return strings.HasPrefix(url, "/") }

// Connect checks the configuration and returns the bucket. It sends no request.
func Connect(c Config) (*Bucket, error) {
	invalid := func(problem string) error {
		// The URL is left out, because it may contain a password.
		return &redoubt.Error{Op: "use the bucket", Err: fmt.Errorf("%s: %w", problem, redoubt.ErrInvalid),
			Hint: "a bucket is written as https://HOST/BUCKET or https://HOST/BUCKET/PREFIX, as in https://s3.eu-west-1.amazonaws.com/my-archive; a folder is written as its absolute path"}
	}
	e := &endpoint{url: strings.TrimRight(c.URL, "/"), attempts: cmp.Or(c.Attempts, 10)}
	lookup, known := map[string]minio.BucketLookupType{"auto": minio.BucketLookupAuto, "path": minio.BucketLookupPath, "host": minio.BucketLookupDNS}[cmp.Or(c.Addressing, "auto")]
	class := strings.ToUpper(c.StorageClass)
	switch {
	case !known:
		return nil, &redoubt.Error{Op: "use the addressing style", Object: c.Addressing, Err: redoubt.ErrInvalid, Hint: "use auto, path or host"}
	case isCold(class):
		return nil, &redoubt.Error{Op: "use the storage class", Object: class, Err: fmt.Errorf("its objects cannot be read at once: %w", redoubt.ErrInvalid), Hint: "use a class such as STANDARD_IA or GLACIER_IR"}
	case IsFolder(e.url) && (class != "" || lookup != minio.BucketLookupAuto):
		return nil, invalid("a folder has no storage class or addressing style")
	case IsFolder(e.url):
		return &Bucket{endpoint: e, backend: &folder{endpoint: e, id: c.FolderID, helper: c.Helper}}, nil
	}
	u, err := url.Parse(c.URL)
	switch {
	case err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "":
		return nil, invalid("the URL must start with https:// or http:// and the server's name")
	case u.User != nil || u.RawQuery != "" || u.Fragment != "":
		return nil, invalid("the URL must not contain credentials or a query")
	case lookup == minio.BucketLookupDNS && net.ParseIP(u.Hostname()) != nil:
		return nil, invalid("the addressing style host needs the server's name instead of its IP address")
	case c.Credentials.AccessKey == "" || c.Credentials.SecretKey == "":
		return nil, invalid("the credentials are missing")
	}
	b := &s3Bucket{endpoint: e, class: class}
	if b.name, b.prefix, _ = strings.Cut(strings.Trim(u.Path, "/"), "/"); b.prefix != "" {
		b.prefix += "/"
	}
	if err := cmp.Or(s3utils.CheckValidBucketName(b.name), s3utils.CheckValidObjectNamePrefix(b.prefix)); err != nil {
		return nil, invalid(strings.ToLower(err.Error()))
	}
	if c.Dial == nil {
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	stall := cmp.Or(c.Stall, time.Minute)
	b.transport = &http.Transport{Proxy: http.ProxyFromEnvironment, DisableCompression: true, MaxIdleConnsPerHost: 2 * parallelRequests, IdleConnTimeout: stall / 2,
		TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12},
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, stall/4)
			defer cancel()
			conn, err := c.Dial(ctx, address)
			if err != nil {
				return nil, err
			}
			return stallConn{conn, stall}, nil
		}}
	if len(c.CA) > 0 {
		b.transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !b.transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(c.CA) {
			return nil, &redoubt.Error{Op: "use the bucket", Err: fmt.Errorf("the CA file contains no certificate in PEM format: %w", redoubt.ErrInvalid)}
		}
	}
	// minio-go does not retry a response that breaks off, so endpoint.do retries in its place.
	b.s3, err = minio.NewCore(u.Host, &minio.Options{Secure: u.Scheme == "https", Region: c.Region, Transport: roundTripper{b}, MaxRetries: 1, BucketLookup: lookup,
		Creds: credentials.NewStaticV4(c.Credentials.AccessKey, c.Credentials.SecretKey, c.Credentials.SessionToken)})
	if err != nil {
		return nil, invalid(err.Error())
	}
	b.s3.SetS3EnableDualstack(false) // Firewalls and private endpoints expect the name that was given.
	return &Bucket{endpoint: e, backend: b}, nil
}
