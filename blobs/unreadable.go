package blobs

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
)

// IsUnreadable reports whether the error of a read means that the store responded, but did not deliver the object. Examples are a bad
// sector, an archive tier and a deleted encryption key. Such an object may be replaced, but must not be marked as lost (BLOB-7).
func IsUnreadable(err error) bool {
	if err == nil || errors.As(err, new(*net.OpError)) {
		return false
	}
	others := []error{ErrUnavailable, ErrNotFound, ErrCorrupt, io.ErrUnexpectedEOF, context.Canceled, context.DeadlineExceeded}
	return !slices.ContainsFunc(others, func(other error) bool { return errors.Is(err, other) })
}
