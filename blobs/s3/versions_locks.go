package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pontoon-registry/pontoon/blobs"
)

// defaultRetention is the lock that a bucket puts on new objects. The zero value means none.
type defaultRetention struct {
	mode   types.ObjectLockRetentionMode
	period time.Duration
}

// Retention returns how long a replica locks new objects, or 0 if it has no default retention.
func (s *Store) Retention(ctx context.Context) (time.Duration, error) {
	r, err := s.readDefaultRetention(ctx)
	return r.period, err
}

func (b *bucket) readDefaultRetention(ctx context.Context) (r defaultRetention, err error) {
	if versioned, err := b.usesVersions(ctx); err != nil || !versioned {
		return r, err
	}
	err = b.call(ctx, 0, func(ctx context.Context) error {
		out, err := b.client.GetObjectLockConfiguration(ctx, &s3.GetObjectLockConfigurationInput{Bucket: &b.config.Bucket})
		if err != nil {
			return err
		}
		if c := out.ObjectLockConfiguration; c != nil && c.Rule != nil && c.Rule.DefaultRetention != nil {
			d := c.Rule.DefaultRetention
			r = defaultRetention{d.Mode, time.Duration(aws.ToInt32(d.Days)+365*aws.ToInt32(d.Years)) * 24 * time.Hour}
		}
		return nil
	})
	if err != nil && !isSettingAbsent(err) {
		return r, fmt.Errorf("read the bucket's default retention: %w", withPermission(err, "s3:GetBucketObjectLockConfiguration"))
	}
	return r, nil
}

// MaintainVersions extends the locks of the objects for which needed returns true to the bucket's default
// retention, if less than half of it remains. It calls needed concurrently. It also deletes the unlocked old versions of
// blobs.Objects, of which every write leaves one, and of deleted heads. An error for one object does not stop the others.
func (s *Store) MaintainVersions(ctx context.Context, needed func(key string) (bool, error)) error {
	if versioned, err := s.usesVersions(ctx); err != nil || !versioned {
		return err
	}
	r, err := s.readDefaultRetention(ctx)
	if err != nil {
		return err
	}
	var first error
	var replaced string // the key whose newest version has been seen
	for page, err := range s.versionPages(ctx) {
		if err != nil {
			return err
		}
		var work []version
		for _, v := range page {
			switch {
			case s.isExpiredTransient(v, r):
				work = append(work, v)
			case v.isMarker, s.kindOf(v) == transientObject:
			case s.kindOf(v) != mutableObject:
				work = append(work, v)
			case v.key != replaced: // It is kept even behind a delete marker, for Undelete.
				replaced = v.key
				if v.isLatest {
					work = append(work, v)
				}
			case time.Since(v.modified) > r.period:
				work = append(work, v)
			}
		}
		err = eachVersion(work, func(v version) error {
			switch kind := s.kindOf(v); {
			case kind == transientObject:
				return s.purge(ctx, v.key)
			case kind == mutableObject && !v.isLatest:
				return s.deleteVersion(ctx, v)
			case r.period == 0:
				return nil
			}
			if need, err := needed(strings.TrimPrefix(v.key, s.prefix)); err != nil || !need {
				return err
			}
			return s.extendLock(ctx, v, r)
		})
		if errors.Is(err, blobs.ErrUnavailable) {
			return err
		}
		first = cmp.Or(first, err)
	}
	return first
}

func (b *bucket) extendLock(ctx context.Context, v version, r defaultRetention) error {
	mode, until, err := b.readLock(ctx, v)
	if err == nil && time.Until(until) < r.period/2 {
		if time.Until(until) <= 0 { // The mode of a lock cannot be changed while it lasts.
			mode = r.mode
		}
		lock := &types.ObjectLockRetention{Mode: mode, RetainUntilDate: aws.Time(time.Now().Add(r.period).Truncate(time.Second))}
		err = withPermission(b.call(ctx, 0, func(ctx context.Context) error {
			_, err := b.client.PutObjectRetention(ctx, &s3.PutObjectRetentionInput{
				Bucket:    &b.config.Bucket,
				Key:       &v.key,
				VersionId: &v.id,
				Retention: lock,
			})
			return err
		}), "s3:PutObjectRetention")
	}
	if err != nil && !isVersionGone(err) {
		return fmt.Errorf("extend the lock of %q: %w", v.key, err)
	}
	return nil
}

// readLock returns the retention of a version, or zero values if it has none.
func (b *bucket) readLock(ctx context.Context, v version) (mode types.ObjectLockRetentionMode, until time.Time, err error) {
	err = b.call(ctx, 0, func(ctx context.Context) error {
		out, err := b.client.GetObjectRetention(ctx, &s3.GetObjectRetentionInput{Bucket: &b.config.Bucket, Key: &v.key, VersionId: &v.id})
		if err == nil && out.Retention != nil {
			mode, until = out.Retention.Mode, aws.ToTime(out.Retention.RetainUntilDate)
		}
		if hasCode(err, "NoSuchObjectLockConfiguration") {
			return nil
		}
		return err
	})
	return mode, until, withPermission(err, "s3:GetObjectRetention")
}

// isLocked reports whether deleteErr was caused by a lock on v. A lock and a missing permission have the same error code, so
// it reads the version's retention unless the message names the cause.
func (b *bucket) isLocked(ctx context.Context, v version, deleteErr error) bool {
	if !hasStatus(deleteErr, http.StatusForbidden) && !hasStatus(deleteErr, http.StatusBadRequest) {
		return false
	}
	if message := messageOf(deleteErr); strings.Contains(message, "object lock") || strings.Contains(message, "worm protected") {
		return true
	}
	_, until, err := b.readLock(ctx, v)
	return err == nil && time.Until(until) > 0
}
