package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

const (
	// testbedReplicaKeep exceeds the time for which the primary store keeps backups, so that the replica has the last copy of
	// some layers.
	testbedReplicaKeep = 25 * time.Second
	// damagedObjects is the number of objects that one fault damages.
	damagedObjects = 30
)

// replicaStore is the testbed's replica, on a second S3 server.
type replicaStore struct {
	*harness.Bucket
	line   *proxy.Line // between all nodes and the server
	config string      // a configuration file that has the replica as its storage
	// damaged holds the keys that faults have damaged in the primary store, and whether the fault is still active. Only the
	// test's goroutine uses it.
	damaged map[string]bool
}

func newReplicaStore(t testing.TB, dir string) *replicaStore {
	t.Helper()
	s := &replicaStore{Bucket: harness.NewBucket(t), config: filepath.Join(dir, "replica.yml"), damaged: map[string]bool{}}
	s.line = harness.NewLine(t, strings.TrimPrefix(s.Endpoint, "http://"), proxy.Mode{})
	harness.ReplaceFile(t, s.config, fmt.Sprintf("version: 0.1\ncluster: {datadir: %s}\nstorage:\n%s", t.TempDir(), s.YAML()))
	return s
}

// yaml returns the section "replica:" of a node's configuration.
func (s *replicaStore) yaml() string {
	return fmt.Sprintf("replica:\n  keepfor: %v\n  maxdelete: 100\n%s", testbedReplicaKeep, strings.ReplaceAll(s.YAML(), s.Endpoint, "http://"+s.line.Addr()))
}

// replicaFaults returns the faults that damage stored layers or cut off the replica.
func replicaFaults() []fault {
	return []fault{
		{name: "object-corrupted", weight: 2, confined: true, replica: true, inject: damageObjects(corruptFile)},
		{name: "object-deleted", weight: 2, confined: true, replica: true, inject: damageObjects(os.Remove)},
		{name: "replica-down", weight: 2, confined: true, replica: true, network: true, hold: [2]time.Duration{time.Second, 15 * time.Second}, inject: cutOffReplica},
	}
}

func cutOffReplica(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	mode, detail := proxy.Hole(), "hangs"
	if rng.IntN(2) == 0 {
		mode, detail = proxy.Mode{Reset: true}, "resets connections"
	}
	a.replica.line.Set(mode)
	return healFunc(func() { a.replica.line.Set(proxy.Mode{}) }), detail, nil
}

// corruptFile changes the first byte of a file, without the knowledge of the S3 server.
func corruptFile(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	first := make([]byte, 1)
	if _, err = f.ReadAt(first, 0); err == nil {
		_, err = f.WriteAt([]byte{^first[0]}, 0)
	}
	return errors.Join(err, f.Close())
}

// damageObjects returns a fault that damages layers in the primary store that the replica has. Healing restores those that no
// pull has repaired, because the final checks read the bucket directly.
func damageObjects(damage func(path string) error) injectFunc {
	return func(ctx context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
		own := rand.New(rand.NewPCG(rng.Uint64(), 0))
		pathOf := func(key string) string { return filepath.Join(a.bucket.Root, a.bucket.Name, key) }
		originals := map[string][]byte{}
		heal := func(ctx context.Context) (err error) {
			for key, content := range originals {
				a.replica.damaged[key] = false
				if now, _ := os.ReadFile(pathOf(key)); !bytes.Equal(now, content) { // The orphan sweep removes a key that was collected.
					_, putErr := a.bucket.Client.PutObject(ctx, &s3.PutObjectInput{Bucket: &a.bucket.Name, Key: &key, Body: bytes.NewReader(content)})
					err = errors.Join(err, putErr)
				}
			}
			return err
		}
		for attempt := 0; len(originals) == 0; attempt++ {
			if attempt == 10 {
				return nil, "", errNoTarget
			}
			harness.Sleep(ctx, time.Duration(attempt)*100*time.Millisecond)
			copies, err := a.replica.LayerKeys(ctx)
			if err != nil {
				return nil, "", err
			}
			keys := slices.Sorted(maps.Keys(copies))
			own.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
			for _, key := range keys {
				// Either call fails if garbage collection has deleted the key.
				if content, err := os.ReadFile(pathOf(key)); err == nil && len(originals) < damagedObjects && !a.replica.damaged[key] && damage(pathOf(key)) == nil {
					originals[key], a.replica.damaged[key] = content, true
				}
			}
		}
		return heal, fmt.Sprintf("%d layers", len(originals)), nil
	}
}
