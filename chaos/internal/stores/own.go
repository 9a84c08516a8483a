package stores

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/azure"
	"github.com/pontoon-registry/pontoon/blobs/gcs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// ownVariable names a node's configuration file, whose bucket is the row "own" (make test-bucket).
const ownVariable = "BUCKET_CONFIG"

// cleanupTimeout limits the deletion of one prefix.
const cleanupTimeout = 10 * time.Minute

// ownBucket is a new prefix in the bucket of a configuration file.
type ownBucket struct {
	// section is the block under "storage:", and settings is its parsed form.
	section  string
	settings config.StorageConfig
	// needsMarker is true if the file has a marker location. The tests never use that location.
	needsMarker bool
}

// ownDriver is an open ownBucket.
type ownDriver struct {
	commonDriver
	archive blobs.Archive
	// glance returns up to n keys of any kind.
	glance func(ctx context.Context, n int) ([]string, error)
}

type commonDriver interface {
	blobs.Store
	blobs.Objects
	DeleteObject(ctx context.Context, name string) error
	Check(ctx context.Context) error
	Probe(ctx context.Context) error
	Close() error
}

func onOwnBucket(t *testing.T) *Store {
	b := newOwnBucket(t, os.Getenv(ownVariable))
	s := &Store{section: b.section, driver: b.open(t)}
	if b.needsMarker {
		s.section += markerSection(t)
	}
	return s
}

// newOwnBucket reserves a prefix, and deletes its objects when the test ends.
func newOwnBucket(t *testing.T, file string) *ownBucket {
	b, err := readOwnBucket(file, os.Environ(), "pontoon-test-"+strings.ToLower(rand.Text()))
	harness.Must(t, err)
	driver := b.open(t)
	harness.Must(t, driver.Check(t.Context()))
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
		defer cancel()
		if err := driver.empty(ctx); err != nil {
			t.Errorf("NOT DELETED: %s: %v", b.settings.Place(), err)
		}
	})
	return b
}

// readOwnBucket returns the bucket of a configuration file, with a folder added to its root directory. It ignores all other
// settings, so that no test can reach the replica, the backups or the cluster that the file names.
func readOwnBucket(file string, environment []string, folder string) (*ownBucket, error) {
	for _, variable := range environment {
		// The nodes would inherit the variable, and it could replace the new prefix.
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "REGISTRY_") {
			return nil, fmt.Errorf("unset %s, and put the settings of the bucket into the file", name)
		}
	}
	body, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read the configuration in %s: %w", ownVariable, err)
	}
	document, problem := config.Document(file, body, "a node's configuration")
	if problem != nil {
		return nil, &config.Error{Problems: []config.Problem{*problem}}
	}
	storage := entriesOf(entriesOf(document)["storage"])
	drivers := slices.DeleteFunc([]string{"s3", "azure", "gcs"}, func(name string) bool { return storage[name] == nil })
	if len(drivers) != 1 {
		return nil, fmt.Errorf("%s must have exactly one of storage.s3, storage.azure and storage.gcs", file)
	}

	settings, root := entriesOf(storage[drivers[0]]), folder
	if old := settings["rootdirectory"]; old != nil && old.ShortTag() != "!!null" {
		root = path.Join(old.Value, folder)
	}
	settings["rootdirectory"] = &yaml.Node{Kind: yaml.ScalarNode, Value: root}
	text, err := yaml.Marshal(settings)
	if err != nil {
		return nil, err
	}
	b := &ownBucket{section: section(drivers[0], strings.Split(strings.TrimSpace(string(text)), "\n")...), needsMarker: storage["marker"] != nil}
	loaded, err := config.Parse("the section storage of "+file, []byte("version: 0.1\nstorage:\n"+b.section), config.Host{Name: "localhost"})
	if err != nil {
		return nil, err
	}
	b.settings = loaded.Storage
	return b, nil
}

// entriesOf returns the values of a mapping, without aliases. It returns an empty map for any other node.
func entriesOf(mapping *yaml.Node) map[string]*yaml.Node {
	values := map[string]*yaml.Node{}
	if mapping == nil {
		return values
	}
	for pair := range slices.Chunk(config.Entries(mapping), 2) {
		values[pair[0].Value] = config.Resolve(pair[1])
	}
	return values
}

func (b *ownBucket) open(t *testing.T) (d ownDriver) {
	switch c := b.settings.ForBucket(); c.Driver {
	case "azure":
		s, err := azure.Open(t.Context(), c.Azure)
		harness.Must(t, err)
		d = ownDriver{s, s.Archive(), s.Old().Glance}
	case "gcs":
		s, err := gcs.Open(t.Context(), c.GCS)
		harness.Must(t, err)
		d = ownDriver{s, s.Archive(), s.Old().Glance}
	default:
		s, err := s3.Open(t.Context(), c.S3)
		harness.Must(t, err)
		d = ownDriver{s, s.Archive(), s.Old().Glance}
	}
	t.Cleanup(func() { harness.Must(t, d.Close()) })
	return d
}

// empty aborts all uploads and deletes all objects below the prefix.
func (d ownDriver) empty(ctx context.Context) error {
	for upload, err := range d.ListMultiparts(ctx, "") {
		if err == nil {
			err = d.AbortMultipart(ctx, upload.Key, upload.ID)
		}
		if err != nil {
			return err
		}
	}
	keys, err := d.glance(ctx, math.MaxInt)
	var layers, archived []string
	for _, key := range keys {
		if name, isObject := strings.CutPrefix(key, "_objects/"); isObject {
			err = errors.Join(err, d.DeleteObject(ctx, name))
		} else if blobs.ValidateArchiveName(key) == nil {
			archived = append(archived, key)
		} else {
			layers = append(layers, key)
		}
	}
	if err := errors.Join(err, d.archive.Delete(ctx, archived...), d.Delete(ctx, layers...)); err != nil {
		return err
	}
	if keys, err = d.glance(ctx, 1); len(keys) > 0 {
		return fmt.Errorf("%s still exists", keys[0])
	}
	return err
}
