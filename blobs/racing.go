package blobs

import "context"

type racingKey struct{}

// WithRacing marks the calls that use the returned context as a test of concurrent conditional writes. The drivers exempt
// these few small calls from their concurrency limit, because writes that wait for each other's slot cannot race.
func WithRacing(ctx context.Context) context.Context {
	return context.WithValue(ctx, racingKey{}, true)
}

// IsRacing reports whether ctx was marked with [WithRacing].
func IsRacing(ctx context.Context) bool { return ctx.Value(racingKey{}) != nil }
