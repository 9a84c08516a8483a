package owner

import (
	"context"
	"path"
	"strconv"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// DeleteLeftovers deletes the test objects and the pruned numbers of series that were written before the given time. Their
// first deletion has no effect while they are locked.
func DeleteLeftovers(ctx context.Context, archive blobs.Archive, before time.Time) error {
	err := deleteListed(ctx, archive, probeName+"/", func(o blobs.Object) bool { return o.Modified.Before(before) })
	if err != nil {
		return err
	}
	var current string
	var newest uint64
	return deleteListed(ctx, archive, targetPrefix, func(o blobs.Object) bool {
		folder, digits := path.Split(o.Key)
		rest, err := strconv.ParseUint(digits, 10, 64)
		if err != nil || rest > lastNumber {
			return false
		}
		n := lastNumber - rest
		if folder != current { // The newest object of a series is listed first.
			current, newest = folder, n
		}
		return n%blockSize != 0 && pruningCheckpoint(n) <= newest && o.Modified.Before(before)
	})
}

func deleteListed(ctx context.Context, archive blobs.Archive, prefix string, isLeftover func(blobs.Object) bool) error {
	var names []string
	for o, err := range archive.List(ctx, prefix, "") {
		if err != nil {
			return err
		}
		health.Progress(ctx)
		if isLeftover(o) {
			names = append(names, o.Key)
		}
		if len(names) == blockSize {
			if err := archive.Delete(ctx, names...); err != nil {
				return err
			}
			names = nil
		}
	}
	return archive.Delete(ctx, names...)
}
