package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// Store is the layer storage of a cluster.
type Store interface {
	// YAML returns the block under "storage:" in a node's configuration, indented by two spaces.
	YAML() string
	String() string
}

// Directory is a Store in a directory that all nodes share.
type Directory struct{ Root string }

// NewDirectory returns a Directory in a temporary directory.
func NewDirectory(t testing.TB) *Directory { return &Directory{Root: t.TempDir()} }

func (d *Directory) String() string { return "directory" }

// YAML implements Store.
func (d *Directory) YAML() string {
	return fmt.Sprintf("  filesystem:\n    rootdirectory: %s\n    shared: true\n", d.Root)
}

// Contains reports whether any file has the content.
func (d *Directory) Contains(t testing.TB, content []byte) (found bool) {
	t.Helper()
	Must(t, filepath.WalkDir(d.Root, func(path string, _ os.DirEntry, _ error) error {
		got, _ := os.ReadFile(path) // fails for a directory, or a file that was just deleted
		found = found || bytes.Equal(got, content)
		return nil
	}))
	return found
}

// Bucket is a Store on an S3 server that the test started.
type Bucket struct {
	Endpoint string
	Name     string
	Root     string // the S3 server's directory
	Server   *Process
	Client   *s3.Client
}

const (
	// AccessKey is the access key of every test S3 server.
	AccessKey = "chaos"
	// SecretKey is the secret key of every test S3 server.
	SecretKey = "chaos-secret"
)

// NewBucket starts versitygw on a temporary directory and creates a bucket.
func NewBucket(t testing.TB, env ...string) *Bucket {
	t.Helper()
	return NewBucketOn(t, RequireProgram(t, "versitygw"), env...)
}

// NewBucketOn is NewBucket with the given versitygw binary.
func NewBucketOn(t testing.TB, program string, env ...string) *Bucket {
	t.Helper()
	return startBucket(t, program, env)
}

// NewLockedBucket is like NewBucket, but the bucket has versioning, and locks new objects in compliance mode for a day.
func NewLockedBucket(t testing.TB) *Bucket {
	t.Helper()
	b := startBucket(t, RequireProgram(t, "versitygw"), nil, "--versioning-dir", t.TempDir())
	b.Name = "locked"
	_, err := b.Client.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &b.Name, ObjectLockEnabledForBucket: aws.Bool(true)})
	Must(t, err)
	_, err = b.Client.PutObjectLockConfiguration(t.Context(), &s3.PutObjectLockConfigurationInput{
		Bucket: &b.Name, ObjectLockConfiguration: &types.ObjectLockConfiguration{
			ObjectLockEnabled: types.ObjectLockEnabledEnabled,
			Rule:              &types.ObjectLockRule{DefaultRetention: &types.DefaultRetention{Mode: types.ObjectLockRetentionModeCompliance, Days: aws.Int32(1)}},
		},
	})
	Must(t, err)
	return b
}

func startBucket(t testing.TB, program string, env []string, posixFlags ...string) *Bucket {
	t.Helper()
	root, logs, addr := t.TempDir(), LogDir(t), FreeAddr(t)
	b := &Bucket{Endpoint: "http://" + addr, Name: "layers", Root: root}
	if err := os.Mkdir(filepath.Join(root, b.Name), 0o755); err != nil {
		t.Fatal(err)
	}
	args := append([]string{"--port", addr, "--access", AccessKey, "--secret", SecretKey, "--quiet", "--keep-alive", "posix"}, posixFlags...)
	b.Server = StartProcess(t, logs, "versitygw", env, program, append(args, root)...)
	b.Client = NewS3Client(b.Endpoint, AccessKey, SecretKey)
	Eventually(t, 30*time.Second, "versitygw to answer", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, err := b.Client.HeadBucket(ctx, &s3.HeadBucketInput{Bucket: &b.Name})
		return err
	})
	return b
}

// NewS3Client returns a client for a test server.
func NewS3Client(endpoint, accessKey, secretKey string) *s3.Client {
	return s3.New(s3.Options{
		Region:       "us-east-1",
		BaseEndpoint: aws.String(endpoint),
		UsePathStyle: true,
		Credentials:  credentials.NewStaticCredentialsProvider(accessKey, secretKey, ""),
		HTTPClient:   &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}},
	})
}

// Addr returns the host and port of the S3 server.
func (b *Bucket) Addr() string { return strings.TrimPrefix(b.Endpoint, "http://") }

func (b *Bucket) String() string { return "s3" }

// YAML implements Store.
func (b *Bucket) YAML() string {
	return strings.Join([]string{
		"  s3:",
		"    region: us-east-1",
		"    regionendpoint: " + b.Endpoint,
		"    bucket: " + b.Name,
		"    accesskey: " + AccessKey,
		"    secretkey: " + SecretKey,
		"    forcepathstyle: true",
		"    secure: false",
		"",
	}, "\n")
}

// Restart starts a killed server again, with the same directory and port.
func (b *Bucket) Restart() {
	b.Server = StartProcess(b.Server.t, filepath.Dir(b.Server.Log.Name()), "versitygw", nil, b.Server.Cmd.Path, b.Server.Cmd.Args[1:]...)
}

// files returns the paths of all files in the bucket's directory.
func (b *Bucket) files(t *testing.T) (files []string) {
	t.Helper()
	root := b.Server.Cmd.Args[len(b.Server.Cmd.Args)-1]
	err := filepath.WalkDir(filepath.Join(root, b.Name), func(path string, e os.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			files = append(files, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// FileOfSize returns the path of a file in the bucket that has the given size.
func (b *Bucket) FileOfSize(t *testing.T, size int) string {
	t.Helper()
	for _, f := range b.files(t) {
		if info, err := os.Stat(f); err == nil && info.Size() == int64(size) {
			return f
		}
	}
	t.Fatalf("no object of %d bytes in the bucket", size)
	return ""
}

// Prefixes of the keys that do not hold layers. A leader that is killed while it probes the backup location leaves a few
// bytes under the last one.
const (
	objectsPrefix = "_objects/"
	backupPrefix  = "pontoon-backup/"
	AuditPrefix   = "pontoon-audit/"
	markerPrefix  = "pontoon-marker/"
	probePrefix   = "pontoon-probe/"
	headPrefix    = "pontoon-head/"
)

// IsLayerKey reports whether a key can hold a layer.
func IsLayerKey(key string) bool {
	dir, _, _ := strings.Cut(key, "/")
	return !slices.Contains([]string{objectsPrefix, backupPrefix, AuditPrefix, markerPrefix, probePrefix, headPrefix}, dir+"/")
}

// Inventory is a Store whose content a test can examine.
type Inventory interface {
	Store
	// LayerKeys returns the size of each key, except for keys that do not hold layers.
	LayerKeys(ctx context.Context) (map[string]int64, error)
	// Read returns the content of a key.
	Read(ctx context.Context, key string) ([]byte, error)
	// OpenMultiparts returns the number of incomplete multipart uploads.
	OpenMultiparts(ctx context.Context) (int, error)
}

// LayerKeys implements Inventory.
func (b *Bucket) LayerKeys(ctx context.Context) (map[string]int64, error) {
	keys := map[string]int64{}
	pages := s3.NewListObjectsV2Paginator(b.Client, &s3.ListObjectsV2Input{Bucket: &b.Name})
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, fmt.Errorf("list the bucket: %w", err)
		}
		for _, o := range page.Contents {
			if IsLayerKey(*o.Key) {
				keys[*o.Key] = *o.Size
			}
		}
	}
	return keys, nil
}

// OpenMultiparts implements Inventory.
func (b *Bucket) OpenMultiparts(ctx context.Context) (open int, err error) {
	pages := s3.NewListMultipartUploadsPaginator(b.Client, &s3.ListMultipartUploadsInput{Bucket: &b.Name})
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return 0, fmt.Errorf("list multipart uploads: %w", err)
		}
		open += len(page.Uploads)
	}
	return open, nil
}

// Digests reads all layers and returns the number of keys that hold each digest. Key names do not reveal the content.
func Digests(ctx context.Context, b Inventory) (map[string]int, error) {
	keys, err := b.LayerKeys(ctx)
	if err != nil {
		return nil, err
	}
	held := map[string]int{}
	for key := range keys {
		content, err := b.Read(ctx, key)
		if err != nil {
			return nil, err
		}
		held[DigestOf(content)]++
	}
	return held, nil
}

// CheckContents returns an error unless the bucket holds each needed blob exactly once, no other blob, and no incomplete
// upload.
func CheckContents(ctx context.Context, b Inventory, needed map[string]int64) error {
	held, err := Digests(ctx, b)
	if err != nil {
		return err
	}
	open, err := b.OpenMultiparts(ctx)
	if err != nil {
		return err
	}
	var missing, spare []string
	for digest := range needed {
		if held[digest] == 0 {
			missing = append(missing, digest)
		}
	}
	for digest, keys := range held {
		if _, wanted := needed[digest]; !wanted || keys > 1 {
			spare = append(spare, fmt.Sprintf("%s (%d keys)", digest, keys))
		}
	}
	var errs []error
	if len(missing) > 0 {
		errs = append(errs, fmt.Errorf("lost: %d of %d needed blobs are not in the bucket: %v", len(missing), len(needed), missing))
	}
	if len(spare) > 0 || open > 0 {
		errs = append(errs, fmt.Errorf("left over: %d blobs of %d, such as %v, and %d multipart uploads", len(spare), len(held), FirstN(spare, 3), open))
	}
	return errors.Join(errs...)
}

// Read implements Inventory.
func (b *Bucket) Read(ctx context.Context, key string) ([]byte, error) {
	object, err := b.Client.GetObject(ctx, &s3.GetObjectInput{Bucket: &b.Name, Key: &key})
	if err != nil {
		return nil, fmt.Errorf("get %s: %w", key, err)
	}
	defer object.Body.Close()
	content, err := io.ReadAll(object.Body)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", key, err)
	}
	return content, nil
}
