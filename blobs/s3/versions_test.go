package s3

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
)

// lockedBucket is a bucket with object lock on a real server. replica and plain are two stores with the same root directory.
type lockedBucket struct {
	t              *testing.T
	replica, plain *Store
}

// newLockedBucket creates a bucket that locks new objects in compliance mode for the given number of days, unless that is 0.
func newLockedBucket(t *testing.T, days int32, c Config) lockedBucket {
	t.Helper()
	server, err := blobstest.NewVersionedS3(t.Context(), t.TempDir(), t.TempDir(), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Stop)
	c = configFor(server.S3Server, c)
	c.Bucket, c.RootDirectory = "locked", "site"
	b := lockedBucket{t: t, plain: open(t, c)}
	c.Replica = true
	b.replica = open(t, c)
	_, err = b.plain.client.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &c.Bucket, ObjectLockEnabledForBucket: aws.Bool(true)})
	b.check(err)
	if days > 0 {
		_, err = b.plain.client.PutObjectLockConfiguration(t.Context(), &s3.PutObjectLockConfigurationInput{
			Bucket: &c.Bucket, ObjectLockConfiguration: &types.ObjectLockConfiguration{
				ObjectLockEnabled: types.ObjectLockEnabledEnabled,
				Rule:              &types.ObjectLockRule{DefaultRetention: &types.DefaultRetention{Mode: types.ObjectLockRetentionModeCompliance, Days: &days}},
			},
		})
		b.check(err)
	}
	return b
}

func (b lockedBucket) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b lockedBucket) put(key string, size int) []byte {
	b.t.Helper()
	content := make([]byte, size)
	_, _ = rand.Read(content) // never fails
	b.check(b.replica.PutKey(b.t.Context(), key, int64(size), bytes.NewReader(content)))
	return content
}

// hide puts delete markers on objects.
func (b lockedBucket) hide(names ...string) {
	b.t.Helper()
	for _, name := range names {
		_, err := b.plain.client.DeleteObject(b.t.Context(), &s3.DeleteObjectInput{Bucket: &b.plain.config.Bucket, Key: aws.String("site/" + name)})
		b.check(err)
	}
}

func (b lockedBucket) versions(name string) (all []version) {
	b.t.Helper()
	for v, err := range b.plain.versionsOf(b.t.Context(), "site/"+name) {
		b.check(err)
		all = append(all, v)
	}
	return all
}

func (b lockedBucket) lock(name string, mode types.ObjectLockRetentionMode, until time.Time) {
	b.t.Helper()
	_, err := b.plain.client.PutObjectRetention(b.t.Context(), &s3.PutObjectRetentionInput{
		Bucket: &b.plain.config.Bucket, Key: aws.String("site/" + name), Retention: &types.ObjectLockRetention{Mode: mode, RetainUntilDate: &until},
	})
	b.check(err)
}

func (b lockedBucket) wantContent(s *Store, key string, offset int64, want []byte) {
	b.t.Helper()
	in, err := s.Open(b.t.Context(), key, offset, int64(len(want)))
	b.check(err)
	got, err := io.ReadAll(in)
	b.check(errors.Join(err, in.Close()))
	if !bytes.Equal(got, want) {
		b.t.Errorf("%s has wrong bytes at offset %d", key, offset)
	}
}

func TestDeleteMarkersLoseNothing(t *testing.T) {
	for _, checksums := range []string{"supported", "required"} {
		t.Run(checksums, func(t *testing.T) {
			b, ctx := newLockedBucket(t, 1, Config{Checksums: checksums}), t.Context()
			const backup, marker, foreign = "pontoon-backup/a", objectsPrefix + "marker", "notes.txt"
			layers := map[string][]byte{}
			for key, size := range map[string]int{"e/ua/1": 100, "e/ua/10": 0, "e/ub/1": 17 << 20} {
				layers[key] = b.put(key, size)
			}
			b.check(b.replica.Archive().Put(ctx, backup, []byte("b")))
			etag, err := b.replica.PutIfAbsent(ctx, "marker", []byte("1"))
			b.check(err)
			_, err = b.replica.PutIfMatch(ctx, "marker", []byte("2"), etag)
			b.check(err)
			_, err = b.plain.client.PutObject(ctx, &s3.PutObjectInput{Bucket: aws.String("locked"), Key: aws.String("site/" + foreign), Body: strings.NewReader("x")})
			b.check(err)
			b.hide("e/ua/1", "e/ua/10", "e/ub/1", backup, marker, foreign)

			for key, content := range layers {
				if _, err := b.plain.Stat(ctx, key); !errors.Is(err, blobs.ErrNotFound) {
					t.Errorf("a store that is no replica: Stat(%s) = %v, want ErrNotFound", key, err)
				}
				if size, err := b.replica.Stat(ctx, key); err != nil || size != int64(len(content)) {
					t.Errorf("Stat(%s) = %d, %v", key, size, err)
				}
				b.wantContent(b.replica, key, 0, content)
				b.wantContent(b.replica, key, int64(len(content)/2), content[len(content)/2:])
			}
			if _, err := b.replica.Open(ctx, "e/ua/2", 0, 1); !errors.Is(err, blobs.ErrNotFound) {
				t.Errorf("Open of a key that never existed = %v, want ErrNotFound", err)
			}

			want := Hidden{Layers: 3, Other: 2, Bytes: 100 + 17<<20 + 2}
			for _, step := range []func() (Hidden, error){
				func() (Hidden, error) { return b.plain.ListHidden(ctx) }, func() (Hidden, error) { return b.plain.Undelete(ctx) },
			} {
				if got, err := step(); err != nil || got != want {
					t.Fatalf("got %+v, %v, want %+v", got, err, want)
				}
			}
			for key, content := range layers {
				b.wantContent(b.plain, key, 0, content)
			}
			_, err = b.plain.Archive().Get(ctx, backup)
			b.check(err)
			if body, _, err := b.plain.Get(ctx, "marker"); err != nil || string(body) != "2" {
				t.Errorf("the marker is %q, %v", body, err)
			}
			if !b.versions(foreign)[0].isMarker {
				t.Error("an object of another program was undeleted")
			}
		})
	}
}

func TestADeletedOwnershipMarkerCanBeCreatedOnce(t *testing.T) {
	b, ctx := newLockedBucket(t, 1, Config{}), t.Context()
	_, err := b.replica.PutIfAbsent(ctx, "marker", []byte("1"))
	b.check(err)
	b.put("e/ua/1", 1)
	b.hide(objectsPrefix+"marker", "e/ua/1")
	if n, err := b.replica.UndeleteData(ctx); n != 1 || err != nil {
		t.Errorf("UndeleteData = %d, %v, want only the layer", n, err)
	}
	for i, want := range []error{nil, blobs.ErrExists} {
		if _, err := b.replica.PutIfAbsent(ctx, "marker", fmt.Append(nil, "new", i)); !errors.Is(err, want) {
			t.Errorf("PutIfAbsent %d = %v, want %v", i, err, want)
		}
	}
	if body, _, err := b.replica.Get(ctx, "marker"); err != nil || string(body) != "new0" {
		t.Errorf("the marker is %q, %v", body, err)
	}
}

func TestUndeleteContinuesAcrossPages(t *testing.T) {
	b := newLockedBucket(t, 0, Config{})
	var keys []string
	for i := range 7 {
		keys = append(keys, fmt.Sprintf("e/u/%d", i))
		b.put(keys[i], 1)
	}
	b.put(keys[2], 1)
	for _, size := range []int32{2, 3, 4, 5} {
		b.hide(keys...)
		b.replica.versionsPerPage = size
		if h, err := b.replica.Undelete(t.Context()); err != nil || h.Layers != int64(len(keys)) {
			t.Errorf("pages of %d: Undelete = %+v, %v, want %d layers", size, h, err, len(keys))
		}
		if h, err := b.plain.ListHidden(t.Context()); err != nil || h != (Hidden{}) {
			t.Fatalf("pages of %d: still hidden: %+v, %v", size, h, err)
		}
	}
}

func TestAReplicaDeletesVersionsUnlessTheyAreLocked(t *testing.T) {
	b, ctx := newLockedBucket(t, 0, Config{}), t.Context()
	const twice, hidden, locked, neighbor, backup = "e/ua/1", "e/ua/2", "e/ua/3", "e/ua/10", "pontoon-backup/a"
	for _, key := range []string{twice, twice, hidden, locked, neighbor} {
		b.put(key, 10)
	}
	b.check(b.replica.Archive().Put(ctx, backup, []byte("b")))
	b.hide(hidden)
	b.lock(locked, types.ObjectLockRetentionModeCompliance, time.Now().Add(time.Hour))
	b.check(errors.Join(b.replica.Delete(ctx, twice, hidden, locked, "e/ua/4"), b.replica.Archive().Delete(ctx, backup)))
	for name, want := range map[string]int{twice: 0, hidden: 0, backup: 0, locked: 1, neighbor: 1} {
		if got := b.versions(name); len(got) != want {
			t.Errorf("%s has the versions %+v, want %d", name, got, want)
		}
	}
}

func TestMaintainVersionsDeletesOldOwnershipMarkers(t *testing.T) {
	b, ctx := newLockedBucket(t, 0, Config{}), t.Context()
	etag, err := b.replica.PutIfAbsent(ctx, "marker", []byte("first"))
	for i := 0; i < 3 && err == nil; i++ {
		etag, err = b.replica.PutIfMatch(ctx, "marker", fmt.Append(nil, i), etag)
	}
	b.check(err)
	b.hide(objectsPrefix + "marker")
	b.check(b.replica.MaintainVersions(ctx, nil))
	if got := b.versions(objectsPrefix + "marker"); len(got) != 2 || got[1].etag != etag {
		t.Errorf("got the versions %+v, want the delete marker and %s", got, etag)
	}
}

func TestMaintainVersionsExtendsLocksThatEndSoon(t *testing.T) {
	const day, compliance, governance = 24 * time.Hour, types.ObjectLockRetentionModeCompliance, types.ObjectLockRetentionModeGovernance
	b, ctx := newLockedBucket(t, 10, Config{}), t.Context()
	cases := map[string]struct {
		mode        types.ObjectLockRetentionMode
		left, after time.Duration
	}{
		"e/usoon/1": {compliance, 4 * day, 10 * day}, "e/ulater/1": {compliance, 6 * day, 6 * day}, "e/uunneeded/1": {compliance, day, day},
		"e/uhidden/1": {compliance, day, 10 * day}, "e/ugoverned/1": {governance, day, 10 * day}, "e/uunlocked/1": {compliance, 0, 10 * day},
	}
	for key, c := range cases {
		if b.put(key, 1); c.left > 0 {
			b.lock(key, c.mode, time.Now().Add(c.left))
		}
	}
	b.hide("e/uhidden/1")
	b.check(b.replica.MaintainVersions(ctx, func(key string) (bool, error) { return key != "e/uunneeded/1", nil }))
	for key, c := range cases {
		versions := b.versions(key)
		mode, until, err := b.plain.readLock(ctx, versions[len(versions)-1])
		if left := time.Until(until).Round(day); err != nil || mode != c.mode || left != c.after {
			t.Errorf("%s is locked in mode %q for %v (%v), want %s for %v", key, mode, left, err, c.mode, c.after)
		}
	}
}

func TestMaintainVersionsExtendsTheLockOfAPointer(t *testing.T) {
	b, ctx := newLockedBucket(t, 10, Config{}), t.Context()
	_, err := b.replica.PutIfAbsent(ctx, "marker", []byte("pointer"))
	b.check(err)
	b.lock(objectsPrefix+"marker", types.ObjectLockRetentionModeCompliance, time.Now().Add(time.Hour))
	b.check(b.replica.MaintainVersions(ctx, func(key string) (bool, error) { return key == "_objects/marker", nil }))
	if _, until, err := b.plain.readLock(ctx, b.versions(objectsPrefix + "marker")[0]); err != nil || time.Until(until) < 9*24*time.Hour {
		t.Errorf("locked until %v: %v", until, err)
	}
}

func TestInspectAcceptsLocksOnAReplica(t *testing.T) {
	b := newLockedBucket(t, 1, Config{})
	for s, want := range map[*Store][]string{b.plain: {"versioning", "objectlock"}, b.replica: nil} {
		found, err := s.Inspect(t.Context(), 0)
		b.check(err)
		if !slices.EqualFunc(found, want, func(f Finding, name string) bool { return f.Name == name }) {
			t.Errorf("replica %v: found %+v, want %v", s.config.Replica, found, want)
		}
	}
	rule := types.LifecycleRule{Status: types.ExpirationStatusEnabled, NoncurrentVersionExpiration: &types.NoncurrentVersionExpiration{}}
	if found := (&inspector{bucket: &b.replica.bucket}).checkRule(rule); len(found) != 1 || found[0].Name != "noncurrent" {
		t.Errorf("a rule that deletes hidden layers: found %+v", found)
	}
}

func TestDeletedHeadsStayHiddenUntilTheyArePurged(t *testing.T) {
	b, ctx := newLockedBucket(t, 0, Config{}), t.Context()
	const expired, locked, current = "pontoon-head/c/w-1.json", "pontoon-head/c/w-2.json", "pontoon-head/c/w-3.json"
	archive := b.replica.Archive()
	for _, name := range []string{expired, locked, current} {
		b.check(archive.Put(ctx, name, []byte("h")))
	}
	b.lock(locked, types.ObjectLockRetentionModeCompliance, time.Now().Add(time.Hour))
	b.check(archive.Delete(ctx, expired, locked))
	b.check(b.replica.MaintainVersions(ctx, nil))
	for o, err := range archive.List(ctx, "pontoon-head/", "") {
		if err != nil || o.Key != current {
			t.Errorf("listed %s, %v", o.Key, err)
		}
	}
	for name, want := range map[string]int{expired: 0, locked: 2, current: 1} {
		if got := b.versions(name); len(got) != want {
			t.Errorf("%s has the versions %+v, want %d", name, got, want)
		}
	}
}

func TestHeadsAndProbesAreNeitherUndeletedNorLockedAgain(t *testing.T) {
	b, ctx := newLockedBucket(t, 1, Config{}), t.Context()
	const head, probe = "pontoon-head/c/w-1.json", "pontoon-probe/a"
	b.check(b.plain.Archive().Put(ctx, head, []byte("h")))
	b.check(b.plain.Archive().Put(ctx, probe, []byte("p")))
	_, err := b.plain.PutIfAbsent(ctx, "pontoon-probe-a", []byte("p"))
	b.check(err)
	names := []string{head, probe, objectsPrefix + "pontoon-probe-a"}
	b.hide(names...)
	if n, err := b.replica.UndeleteData(ctx); n != 0 || err != nil {
		t.Errorf("UndeleteData = %d, %v", n, err)
	}
	if h, err := b.plain.Undelete(ctx); h != (Hidden{}) || err != nil {
		t.Errorf("Undelete = %+v, %v", h, err)
	}
	b.check(b.replica.MaintainVersions(ctx, func(key string) (bool, error) { return false, fmt.Errorf("the lock of %s may be extended", key) }))
	for _, name := range names {
		if !b.versions(name)[0].isMarker {
			t.Errorf("%s was undeleted", name)
		}
	}
}

func TestDeletingTheReserveFreesItsSpaceInAVersionedBucket(t *testing.T) {
	b := newLockedBucket(t, 0, Config{})
	for name, want := range map[string]int{"pontoon-reserve-0": 0, "pontoon-owner.json": 2} {
		_, err := b.plain.PutIfAbsent(t.Context(), name, []byte("content"))
		b.check(err)
		b.check(b.plain.DeleteObject(t.Context(), name))
		if got := b.versions(objectsPrefix + name); len(got) != want {
			t.Errorf("%s has the versions %v, want %d", name, got, want)
		}
	}
	if err := sentinelFor("XMinioAdminBucketQuotaExceeded", 400); !errors.Is(err, blobs.ErrNoRoom) {
		t.Errorf("MinIO's bucket quota is reported as %v", err)
	}
}
