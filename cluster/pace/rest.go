package pace

import (
	"context"
	"time"
)

// A long job works for stint, and then rests twice as long as it worked, up to restMost.
const (
	stint    = time.Millisecond
	restMost = 20 * time.Millisecond
)

// Rest makes a function for one goroutine, which a long job calls often so that requests do not wait behind it. That
// answers an error once ctx has ended.
func Rest(ctx context.Context) func() error {
	begun := time.Now()
	return func() error {
		if worked := time.Since(begun); worked >= stint {
			Sleep(ctx, min(2*worked, restMost))
			begun = time.Now()
		}
		return context.Cause(ctx)
	}
}
