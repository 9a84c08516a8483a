package s3

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

const (
	// headPrefix starts the names of heads, which describe a cluster's history and are replaced often.
	headPrefix = auxiliaryPrefix + "head/"
	// probePrefix starts the names of the blobs.Objects that test conditional writes.
	probePrefix = objectsPrefix + auxiliaryPrefix + "probe-"
)

// isTransient reports whether name is that of a head or a test object. No restore needs them, and their names are not reused.
func isTransient(name string) bool {
	return strings.HasPrefix(name, headPrefix) || strings.HasPrefix(name, probePrefix) || strings.HasPrefix(name, auxiliaryPrefix+"probe/")
}

// areHeads reports whether all objects are heads. They are listed often, so a delete marker must hide them while they are locked.
func (b *bucket) areHeads(objects []types.ObjectIdentifier) bool {
	return !slices.ContainsFunc(objects, func(o types.ObjectIdentifier) bool { return !strings.HasPrefix(*o.Key, b.prefix+headPrefix) })
}

// isExpiredTransient reports whether v is the latest version of an unused transient object whose default lock has ended.
func (b *bucket) isExpiredTransient(v version, r defaultRetention) bool {
	if strings.HasPrefix(v.key, b.prefix+probePrefix) { // The test could not delete it because of its lock.
		return v.isLatest && time.Since(v.modified) > r.period+time.Hour
	}
	return b.kindOf(v) == transientObject && v.isLatest && v.isMarker && time.Since(v.modified) > r.period
}

// purge deletes the versions of a key, and then its delete markers. It stops at a locked version, which must stay hidden.
func (b *bucket) purge(ctx context.Context, key string) error {
	page, _, err := b.listVersions(ctx, s3.ListObjectVersionsInput{Prefix: &key})
	page = slices.DeleteFunc(page, func(v version) bool { return v.key != key })
	for _, v := range slices.Backward(page) {
		if deleted, err := b.deleteUnlessLocked(ctx, v); !deleted {
			return err
		}
	}
	return err
}
